"""Workers whose initializer fails: what they still do, and what the calls raise."""

import atexit
import os
import time
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path

import pytest

from balancer import Executor
from tests.support.waiting import wait_until


def fail(log: Path) -> None:
    """Write the log late, as the thread of a queue may do."""
    atexit.register(log.write_text, "failed")
    atexit.register(time.sleep, 0.5)
    raise ValueError("no model")


def fail_together(folder: Path) -> None:
    """Wait until two workers are starting."""
    (folder / str(os.getpid())).touch()
    wait_until(lambda: len([*folder.iterdir()]) >= 2)
    raise ValueError("no model")


def test_a_worker_that_cannot_start_can_write_its_log(tmp_path: Path) -> None:
    log = tmp_path / "log"
    with Executor(1, initializer=fail, initargs=(log,)) as executor:
        with pytest.raises(BrokenProcessPool, match="no model"):
            executor.submit(int).result()
        assert log.read_text() == "failed"


def test_the_error_says_why_none_of_several_workers_can_start(tmp_path: Path) -> None:
    with Executor(2, initializer=fail_together, initargs=(tmp_path,)) as executor:
        calls = [executor.submit(int) for _ in range(2)]
        for call in calls:
            with pytest.raises(BrokenProcessPool, match="no model"):
                call.result()
