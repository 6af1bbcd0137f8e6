"""An Executor in a program that gevent has patched. Give pytest the path of this file to run it."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.green_threads


@pytest.mark.parametrize(
    "moment", ["before-import", "after-import", "after-creation", "also-in-workers"]
)
def test_greenlets_share_an_executor_through_crashes_and_timeouts(tmp_path, moment):
    command = [sys.executable, Path(__file__).with_name("gevent_program.py"), moment]
    run = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=PATIENCE_S)
    expected = ["WorkerDied", "CallTimedOut", "retried", "[]", "finished at the exit"]
    assert (run.returncode, run.stdout.splitlines()) == (0, expected), run.stderr
