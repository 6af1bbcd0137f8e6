"""An Executor does what a ProcessPoolExecutor does, and a crash costs the crashing call alone."""

import itertools
import math
from collections import Counter
from pathlib import Path

import pytest

from balancer import CallTimedOut, Executor
from tests.support.handlers import calls
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.executor.shared_lock import lock


@pytest.mark.slow
def test_submit_and_map_return_the_results_of_their_calls(executor: Executor) -> None:
    assert executor.submit(calls.double, 3).result() == 6
    assert list(executor.map(calls.double, range(10))) == [*range(0, 20, 2)]
    assert list(executor.map(calls.double, range(10), chunksize=4)) == [*range(0, 20, 2)]


@pytest.mark.slow
def test_the_initializer_can_share_a_lock_with_the_workers(executor: Executor) -> None:
    assert not executor.submit(calls.is_locked).result()
    with lock:
        assert executor.submit(calls.is_locked).result()


@pytest.mark.slow
def test_a_worker_runs_no_more_calls_than_it_may() -> None:
    """Those that were already on their way to it go to the next one, whatever their size."""
    with Executor(1, max_tasks_per_child=2) as executor:
        futures = [executor.submit(calls.get_pid, bytes(100_000)) for _ in range(5)]
        pids = [future.result() for future in futures]
    assert sorted(Counter(pids).values()) == [1, 2, 2]


@pytest.mark.slow
def test_a_call_that_hangs_is_repeated_as_often_as_allowed_and_says_where() -> None:
    def names_the_function() -> bool:
        with pytest.raises(CallTimedOut, match=r"within 0.2 s \(try 2\)") as raised:
            executor.submit(calls.hang).result()
        return "in hang" in str(raised.value)

    with Executor(1, initializer=calls.double, initargs=(1,), retries=1, timeout=0.2) as executor:
        wait_until(names_the_function)  # a slow worker may not have reached it


@pytest.mark.slow
def test_a_retry_survives_a_crash_and_infinite_timeouts_are_forever(tmp_path: Path) -> None:
    with Executor(1, retries=1, timeout=math.inf) as executor:
        results = executor.map(calls.crash_once, [tmp_path / "marker"], timeout=math.inf)
        assert list(results) == ["survived"]


@pytest.mark.slow
def test_one_call_can_have_its_own_timeout(executor: Executor) -> None:
    future = executor.schedule(calls.hang, timeout=0.05)
    error = future.exception(PATIENCE_S)
    assert isinstance(error, CallTimedOut)
    assert isinstance(error, TimeoutError)
    assert [one.why for one in error.tries] == ["timeout"]
    assert executor.schedule(int, ["ff"], {"base": 16}).result() == 255
    with pytest.raises(ValueError, match="positive number"):
        executor.schedule(int, timeout=0)


@pytest.mark.parametrize("chunksize", [1, 3])
def test_map_reads_only_as_far_ahead_as_its_buffer(executor: Executor, chunksize: int) -> None:
    numbers = itertools.count()
    results = executor.map(calls.double, numbers, buffersize=2, chunksize=chunksize)
    assert next(numbers) == 2 * chunksize
    assert list(itertools.islice(results, 2 * chunksize)) == [*range(0, 4 * chunksize, 2)]
    assert next(numbers) == 4 * chunksize + 1
    with pytest.raises(ValueError, match="buffersize"):
        executor.map(calls.double, numbers, buffersize=0)
