"""The errors of a call whose worker has crashed or exited, or that has timed out."""

from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress

import pytest

from balancer import Executor, WorkerDied
from tests.support.handlers import calls
from tests.support.waiting import PATIENCE_S


@pytest.mark.slow
def test_a_crash_fails_its_own_call_and_says_where(executor: Executor) -> None:
    futures = [executor.submit(calls.double, number) for number in range(4)]
    crashed, left = executor.submit(calls.crash), executor.submit(calls.leave, 3)
    futures += [executor.submit(calls.double, number) for number in range(4, 8)]
    assert [future.result() for future in futures] == [*range(0, 16, 2)]
    with pytest.raises(WorkerDied, match=r"(?s)killed by SIGABRT.*in crash"):
        crashed.result()
    with pytest.raises(BrokenProcessPool, match="exited with code 3"):
        left.result()


@pytest.mark.slow
def test_a_call_that_exits_its_worker_with_code_0_fails_as_worker_died() -> None:
    with Executor(1, max_tasks_per_child=2) as executor:
        failed = executor.submit(calls.leave, 0)
        assert isinstance(failed.exception(PATIENCE_S), WorkerDied)


@pytest.mark.slow
def test_a_call_that_timed_out_raises_worker_died_and_not_timeout_error(executor: Executor) -> None:
    future = executor.schedule(calls.hang, timeout=0.05)
    future.exception(PATIENCE_S)

    def poll() -> None:
        for _ in range(100):
            with suppress(TimeoutError):
                future.result(1)

    with pytest.raises(WorkerDied, match="did not end within"):
        poll()
