"""``restart --wait`` tells a deployment script whether the new code runs."""

import pytest

from balancer import Client
from balancer.protocol.control.queries import ask
from tests.support.cluster import LaunchedCluster, command_here
from tests.support.processes import is_alive, python_path
from tests.support.waiting import wait_until

OLD_RELEASE = """
import os, time
def handle(folder):
    if isinstance(folder, str):
        open(held := f"{folder}/held-{os.getpid()}", "w").close()
        while os.path.exists(held): time.sleep(0.01)
    return "old"
"""
SLOW_IMPORT = "import time; time.sleep(0.2)\n"


@pytest.fixture
def cluster(tmp_path, workers):
    (tmp_path / "release.py").write_text(OLD_RELEASE)
    options = ("-w", str(workers), "--try-timeout", "200s", "--deadline", "300s")
    with LaunchedCluster(
        "release:handle", *options, env={"PYTHONPATH": python_path(tmp_path)}
    ) as cluster:
        cluster.wait_for_workers(workers)
        yield cluster


@pytest.fixture
def workers():
    return 2


def restart(cluster, *words):
    return command_here("restart", *words, "--name", cluster.name)


def test_the_exit_code_says_whether_the_new_code_runs(cluster, tmp_path):
    old_pids = [worker["pid"] for worker in cluster.look()["workers"]]
    with Client(cluster.address) as client:
        (tmp_path / "release.py").write_text("raise ValueError('broken')")
        failed = restart(cluster, "--wait")
        assert (failed.returncode, failed.stdout, client.call(1)) == (1, "", "old")
        assert "cannot be restarted (ValueError: broken)" in failed.stderr
        cluster.wait_for_log("cannot be restarted (ValueError: broken); the remaining")
        assert [worker["pid"] for worker in cluster.look()["workers"]] == old_pids

        (tmp_path / "release.py").write_text(f"{SLOW_IMPORT}def handle(request): return 'newer'")
        done = restart(cluster, "--wait")
        assert not any(map(is_alive, old_pids))
        assert (done.returncode, client.call(1)) == (0, "newer")
    assert "no worker 'other'" in restart(cluster, "other", "--wait").stderr


def begin_import(cluster, folder, ending):
    """Return when a restart has made a worker import a release that waits for the file ``gate``."""
    (folder / "release.py").write_text(
        f"import os, time\nos.chdir('{folder}')\nopen('begun', 'w').close()\n"
        f"while not os.path.exists('gate'): time.sleep(0.01)\n{ending}"
    )
    restart(cluster)
    wait_until((folder / "begun").exists)


@pytest.mark.parametrize("workers", [1])
@pytest.mark.parametrize("ending", ["def handle(request): return 'between'", "raise ValueError"])
def test_a_process_that_began_earlier_does_not_count(cluster, tmp_path, ending):
    def restart_older(since):
        return ask(cluster.name, "restart_older", worker=None, since=since)

    begin_import(cluster, tmp_path, ending)
    (tmp_path / "release.py").write_text("def handle(request): return 'newer'")
    since = restart_older(None)["since"]
    (tmp_path / "gate").touch()
    wait_until(lambda: restart_older(since)["done"])
    with Client(cluster.address) as client:
        assert client.call(1) == "newer"


def test_a_worker_that_leaves_its_pool_is_not_restarted(cluster, tmp_path):
    pids = [worker["pid"] for worker in cluster.look()["workers"]]
    with Client(cluster.address, timeout=200) as client:
        calls = [client.submit(str(tmp_path)) for _ in pids]
        wait_until(lambda: len(list(tmp_path.glob("held-*"))) == 2)
        restart(cluster)
        ask(cluster.name, "scale", pool="handle", workers=1)
        assert cluster.worker("handle-2")["state"] == "draining"
        for pid in pids:
            (tmp_path / f"held-{pid}").unlink()
            wait_until(lambda pid=pid: not is_alive(pid))
        assert [call.result() for call in calls] == ["old", "old"]
    wait_until(lambda: len(cluster.look()["workers"]) == 1)
