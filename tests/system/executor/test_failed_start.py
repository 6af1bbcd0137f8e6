"""Workers whose initializer fails: what they still do, and what the calls raise."""

from concurrent.futures.process import BrokenProcessPool
from pathlib import Path

import pytest

from balancer import Executor
from tests.support.handlers import calls


def test_a_worker_that_cannot_start_can_write_its_log(tmp_path: Path) -> None:
    log = tmp_path / "log"
    with Executor(1, initializer=calls.fail_and_log_late, initargs=(log,)) as executor:
        with pytest.raises(BrokenProcessPool, match="no model"):
            executor.submit(int).result()
        assert log.read_text() == "failed"


def test_the_error_says_why_none_of_several_workers_can_start(tmp_path: Path) -> None:
    with Executor(2, initializer=calls.fail_together, initargs=(tmp_path,)) as executor:
        for call in [executor.submit(int) for _ in range(2)]:
            with pytest.raises(BrokenProcessPool, match="no model"):
                call.result()
