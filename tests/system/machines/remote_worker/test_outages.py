"""A worker with a key returns after an outage, also if its directories were removed or replaced."""

import os
import shutil
import signal
import tempfile

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.machines.remote_worker import Worker, cluster_for, linked, wait_for_links
from tests.support.waiting import PATIENCE_S, wait_until

MODULE = """
import os

class Model:
    def setup(self):
        with open("starts", "a") as file:
            file.write("x")
        if os.path.exists("outage"):
            raise ConnectionError("the database is down")

    def __call__(self, request):
        return {version}, os.getpid()
"""


def write_project(folder, version):
    folder.mkdir()
    (folder / "model.py").write_text(MODULE.format(version=version))
    return {"handler": "model:Model", "cwd": folder}


def test_failed_starts_go_on_without_flooding_the_log(tmp_path):
    options = write_project(project := tmp_path / "project", 1)
    with linked(tmp_path, *LONG_TIMEOUTS, **options) as (worker, cluster):
        _, pid = cluster.client.call(0)
        (project / "outage").touch()
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: len((project / "starts").read_text()) > 7)
        (project / "outage").unlink()
        wait_for_links(cluster, 2)
        assert cluster.client.call(0)[1] != pid
        assert worker.log().count("ConnectionError: the database is down") == 5
        assert "5 failed starts in a row" in worker.log()


@pytest.mark.parametrize("is_deleted", [False, True], ids=["renamed", "deleted"])
def test_a_new_process_starts_in_the_directory_that_has_the_path_now(tmp_path, is_deleted):
    options = write_project(project := tmp_path / "project", 1)
    with linked(tmp_path, *LONG_TIMEOUTS, **options) as (worker, cluster):
        _, pid = cluster.client.call(0)
        if is_deleted:
            shutil.rmtree(project)
            os.kill(pid, signal.SIGKILL)
            worker.wait_for_log(f"No such file or directory: {project}")
        else:
            project.rename(tmp_path / "old")
        write_project(project, 2)
        if not is_deleted:
            os.kill(pid, signal.SIGKILL)
        wait_for_links(cluster, 2)
        assert cluster.client.call(0)[0] == 2


def test_a_cluster_connects_after_the_temporary_directory_was_removed(tmp_path):
    temporary = tempfile.mkdtemp(dir="/tmp")  # a path that is short enough for a Unix socket
    with Worker(tmp_path, prefix=["env", f"TMPDIR={temporary}"]) as worker:
        assert os.listdir(temporary)
        shutil.rmtree(temporary)
        with cluster_for(tmp_path, worker.address, *LONG_TIMEOUTS) as cluster:
            wait_for_links(cluster, 1)
            assert cluster.client.call.echo("back") == "back"
        assert worker.log().count("has lost its socket files") == 1


def test_a_failed_start_ends_although_it_has_started_a_thread(tmp_path):
    code = "import threading\nthreading.Thread(target=threading.Event().wait).start()\n1 / 0"
    (tmp_path / "model.py").write_text(code)
    worker = Worker(tmp_path, "model:Model", cwd=tmp_path)
    try:
        assert worker.process.wait(PATIENCE_S) == 3
    finally:
        worker.process.kill()
    assert "ZeroDivisionError" in worker.log()
