"""What ``current()`` tells a handler."""

import time

import pytest

import workers
from balancer.worker.handler import Current, Handler
from tests.support.waiting import NEVER_S, PATIENCE_S
from tests.unit.worker.request_info import about

# --- current --------------------------------------------------------------------------------------


def test_there_is_no_current_request_outside_of_one() -> None:
    with pytest.raises(RuntimeError, match="only be called while"):
        workers.current()
    assert Handler(lambda _: workers.current().id, None).handle(0, about) == "r1"
    with pytest.raises(ZeroDivisionError):
        Handler(lambda _: 1 / 0, None).handle(0, about)
    with pytest.raises(RuntimeError, match="only be called while"):
        workers.current()


def test_the_remaining_time_runs_down_to_0() -> None:
    now = time.monotonic()
    assert Current("r1", 1, deadline=now - 1).remaining_s() == 0.0
    assert NEVER_S - PATIENCE_S < Current("r1", 1, now + NEVER_S).remaining_s() <= NEVER_S
