"""A cluster and an Executor need none of the signals that QEMU cannot send."""

import subprocess
import sys

import pytest

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.processes import PROJECT, python_path
from tests.support.waiting import PATIENCE_S
from tests.system.deployment import refuse_high_signals

pytestmark = pytest.mark.skipif(
    sys.platform != "linux" or refuse_high_signals.KILL is None, reason="needs Linux's seccomp"
)

LIKE_QEMU = [sys.executable, "-m", refuse_high_signals.__name__]
JOBS = """
import atexit, os, pathlib

def pid(request):
    atexit.register(pathlib.Path(f"ended-{os.getpid()}").touch)
    return os.getpid()
"""
TIMEOUT = """
import time
from balancer import Executor

def hang():
    time.sleep(600)

with Executor(1) as executor:
    print(repr(executor.schedule(hang, timeout=1).exception()))
    print(executor.submit(abs, -2).result())
"""


def test_a_restart_and_a_stop_let_each_worker_end_in_order(tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS)
    where = {"cwd": tmp_path, "env": {"PYTHONPATH": python_path(PROJECT)}, "prefix": LIKE_QEMU}
    with (
        LaunchedCluster("jobs:pid", "-w", "1", *LONG_TIMEOUTS, **where) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        old = client.call(0)
        assert command_here("restart", "--wait", "--name", cluster.name).returncode == 0
        new = client.call(0)
        cluster.launcher.terminate()
        assert cluster.launcher.wait(PATIENCE_S) == 0
    assert new != old
    assert {file.name for file in tmp_path.glob("ended-*")} == {f"ended-{old}", f"ended-{new}"}


@pytest.mark.short_limit
def test_a_call_that_times_out_has_its_stack_and_the_next_call_runs():
    command = [*LIKE_QEMU, sys.executable, "-c", TIMEOUT]
    output = subprocess.check_output(command, cwd=PROJECT, text=True, timeout=PATIENCE_S)
    error, result = output.splitlines()
    assert error.startswith("CallTimedOut")
    assert "in hang" in error
    assert result == "2"
