"""Short calls share a request, and still each call has an end of its own."""

from collections import Counter
from pathlib import Path

import pytest

from balancer import Executor, WorkerDied
from tests.embedded import calls
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def executor():
    with Executor(2) as executor:
        yield executor


def test_a_crash_in_a_group_costs_only_its_own_call(executor, tmp_path: Path) -> None:
    """No call runs twice, as that was not allowed."""
    runs = tmp_path / "runs"
    numbers = range(1200)
    futures = [executor.submit(calls.append_or_crash, runs, number) for number in numbers]
    failed = [n for n in numbers if isinstance(futures[n].exception(), WorkerDied)]
    assert failed == [n for n in numbers if n % 500 == 499]
    assert [future.result() for n, future in enumerate(futures) if n not in failed] == [
        n for n in numbers if n not in failed
    ]
    assert Counter(map(int, runs.read_text().split())) == Counter(numbers)


def test_a_child_that_a_call_forks_runs_no_further_calls(executor, tmp_path: Path) -> None:
    runs = tmp_path / "runs"
    assert [*executor.map(calls.double, range(500))] == [*range(0, 1000, 2)]
    futures = [executor.submit(calls.append_and_fork, runs, number) for number in range(200)]
    assert [future.result() for future in futures] == [*range(200)]
    assert Counter(map(int, runs.read_text().split())) == Counter(range(200))


def test_a_long_call_in_a_group_does_not_keep_the_others_waiting(executor, tmp_path: Path) -> None:
    release = tmp_path / "release"
    assert [*executor.map(calls.double, range(500))] == [*range(0, 1000, 2)]
    long = executor.submit(calls.wait_for, release)
    others = [executor.submit(calls.double, number) for number in range(500)]
    try:
        assert [future.result(PATIENCE_S) for future in others] == [*range(0, 1000, 2)]
        assert not long.done()
    finally:
        release.touch()
    assert long.result(PATIENCE_S) is None


def test_large_data_leaves_no_file_behind(executor) -> None:
    size = executor.submit(len, bytes(3_000_000))
    data = executor.submit(bytes, 3_000_000)
    assert (size.result(), len(data.result())) == (3_000_000, 3_000_000)
    directory = executor._thread._cluster.directory
    wait_until(lambda: not [*directory.glob("data*"), *directory.glob("calls*")])
