"""After an upgrade under a running parent, each new child refuses, and the user sees the fix."""

import os
import shutil
import signal
import subprocess
import sys
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path

import pytest

from balancer import Executor, __version__
from tests.support.cluster import LONG_TIMEOUTS, command_here, run_cluster_command
from tests.support.machines.dask_site import dask_site
from tests.support.ports import free_address
from tests.support.processes import PROJECT, python_path, running
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.gateway import gateway

CAUSE = "another version of failover-cluster was installed"
FIX = "and start it again"
JOBS = "def double(number): return 2 * number\n"
PROGRAM = """
import multiprocessing, pathlib
from balancer import Cluster, Executor

if __name__ == "__main__":
    pathlib.Path("balancer/__init__.py").write_text(pathlib.Path("upgraded").read_text())
    try:
        with {} as started:
            started.submit(int).result()
    except Exception as error:
        print(type(error).__name__, error)
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A folder with a copy of the package, and the ``__init__.py`` of another version."""
    shutil.copytree(PROJECT / "balancer", tmp_path / "balancer")
    shutil.copy(PROJECT / "run_cluster.py", tmp_path)
    (tmp_path / "jobs.py").write_text(JOBS)
    text = (tmp_path / "balancer/__init__.py").read_text()
    (tmp_path / "upgraded").write_text(text.replace(f'"{__version__}"', '"999.0.0"'))
    return tmp_path


def upgrade(project: Path) -> None:
    (project / "upgraded").replace(project / "balancer/__init__.py")


def error_of_starting(what: str, project: Path) -> str:
    (project / "program.py").write_text(PROGRAM.format(what))
    command = [sys.executable, "program.py"]
    return subprocess.check_output(command, cwd=project, text=True, timeout=PATIENCE_S)


def test_a_cluster_serves_on_and_its_restart_and_its_log_name_the_fix(project):
    with gateway("jobs:double", "-w", "2", *LONG_TIMEOUTS, project=project, cwd=project) as http:
        upgrade(project)
        http.cluster.kill("double-1")
        assert FIX in http.cluster.wait_for_log(CAUSE)
        restart = command_here("restart", "--wait", "--name", http.cluster.name)
        assert restart.returncode != 0
        assert CAUSE in restart.stderr
        assert FIX in restart.stderr
        assert http.post("/", 21).json == 42
        assert "--stop-first" not in http.cluster.log()


@pytest.mark.parametrize("count", ["1", "2"])
def test_the_supervisor_of_a_remote_worker_logs_the_fix(project, count):
    program, log = [sys.executable, "run_cluster.py"], project / "log"
    with open(project / "key", "w", opener=lambda *given: os.open(*given, 0o600)) as key:
        subprocess.run([*program, "key"], cwd=project, stdout=key, check=True)
    (project / "jobs.py").write_text(
        JOBS + "import os; open('pid', 'a').write(f'{os.getpid()} ')\n"
    )
    command = [*program, "worker", "jobs:double", "--key=key", "--bind=tcp://127.0.0.1:*"]
    with log.open("w") as file, running([*command, "-w", count], cwd=project, stderr=file):
        wait_until(lambda: log.read_text().count("is ready on") == int(count))
        upgrade(project)
        os.kill(int((project / "pid").read_text().split()[0]), signal.SIGKILL)
        wait_until(lambda: f"refused to start ({CAUSE}" in log.read_text())
        assert FIX in log.read_text()
        assert log.read_text().count("is ready on") == int(count)


def test_the_error_of_a_cluster_in_a_program_names_the_fix(project):
    error = error_of_starting("Cluster('jobs:double', workers=1)", project)
    assert error.startswith(f"ClusterFailed {CAUSE}")
    assert error.endswith(f"{FIX}\n")


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_the_error_of_an_executor_names_the_fix(project, method):
    executor = f"Executor(1, mp_context=multiprocessing.get_context({method!r}))"
    error = error_of_starting(executor, project)
    assert error.startswith(f"BrokenProcessPool the workers cannot start: {CAUSE}")
    assert error.endswith("start the program again\n")


def test_a_dask_worker_of_another_version_is_refused_with_the_fix(project):
    upgrade(project)
    (jobs := project / "jobs").mkdir()
    (jobs / "jobs.py").write_text(JOBS)
    with dask_site(project) as site:
        site.start_job(PYTHONPATH=python_path(project))
        engine = site.on.replace("tcp://", "dask://")
        command = run_cluster_command("jobs:double", "--on", engine, "--bind", free_address())
        command += ["--name", f"one-version-{os.getpid()}"]
        ended = subprocess.run(command, cwd=jobs, capture_output=True, timeout=PATIENCE_S)
        assert ended.returncode != 0
        assert b"it has another version of failover-cluster" in ended.stderr
        assert b"start the Dask worker again" in ended.stderr
        error = "has failover-cluster 999.0.0.* start the Dask worker again"
        with Executor(on=site.on) as executor, pytest.raises(BrokenProcessPool, match=error):
            executor.submit(int).result(PATIENCE_S)
