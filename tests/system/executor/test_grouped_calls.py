"""A worker gets several short calls at once, and still each call has an end of its own."""

import copy
import os
import random
import tempfile
from collections import Counter
from concurrent.futures import wait
from pathlib import Path

import pytest

from balancer import Executor, WorkerDied
from tests.support.handlers import calls
from tests.support.programs import program
from tests.support.waiting import PATIENCE_S, wait_until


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


def test_a_call_runs_exactly_if_it_was_not_cancelled(executor, tmp_path: Path) -> None:
    """Many of these calls are with a worker already when they are cancelled."""
    runs, chance = tmp_path / "runs", random.Random(3)
    futures = [executor.submit(calls.append, runs, number) for number in range(3000)]
    cancelled = set()
    for number in range(0, 2900, 20):
        wait([futures[number]], PATIENCE_S)
        later = number + chance.randrange(1, 100)
        if futures[later].cancel():
            cancelled.add(later)
    assert not wait(futures, PATIENCE_S).not_done
    assert sorted(map(int, runs.read_text().split())) == sorted({*range(3000)} - cancelled)


def test_calls_behind_a_running_one_can_be_cancelled(tmp_path: Path) -> None:
    runs, release = tmp_path / "runs", tmp_path / "release"
    with Executor(1) as executor:
        futures = [executor.submit(calls.double, number) for number in range(1000)]
        executor.submit(calls.append_and_wait, runs, release)
        behind = [executor.submit(calls.append, runs, number) for number in range(1000)]
        wait(futures, PATIENCE_S)
        wait_until(runs.exists)
        try:
            assert all(future.cancel() for future in behind)
        finally:
            release.touch()
    assert runs.read_text() == "run\n"


def test_crashes_and_hangs_among_a_thousand_calls(tmp_path: Path) -> None:
    jobs = [(calls.double, number) for number in range(1000)]
    jobs[10::100] = [(calls.crash, None)] * 10
    jobs[40::100] = [(calls.crash_once, tmp_path / str(number)) for number in range(10)]
    with Executor(4, initializer=calls.double, initargs=(0,), retries=1) as executor:
        futures = [
            executor.schedule(calls.hang, timeout=0.1) if at % 100 == 70 else executor.submit(*job)
            for at, job in enumerate(jobs)
        ]
    outcomes = Counter(type(future.exception()).__name__ for future in futures)
    assert outcomes == {"NoneType": 980, "WorkerDied": 10, "CallTimedOut": 10}


@pytest.mark.parametrize("size", [0, 60_000, 70_000, 300_000, 3_000_000])
def test_values_of_any_size_arrive_and_hold_no_descriptor(size: int) -> None:
    data = [random.Random(number).randbytes(size) for number in range(12)]
    with Executor(1) as executor:
        executor.submit(int).result()
        descriptors = len(os.listdir("/dev/fd"))
        arrays = list(executor.map(calls.Array, map(bytearray, data)))
        assert [bytes(array.data) for array in arrays] == data
        assert list(executor.map(bytes, data)) == data
        wait_until(lambda: len(os.listdir("/dev/fd")) <= descriptors)


def test_a_large_value_arrives_without_room_for_a_file(executor, monkeypatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", "/no/such/directory")
    data = random.Random(1).randbytes(3_000_000)
    assert bytes(executor.submit(copy.copy, calls.Array(data)).result().data) == data


MANY_FILES = """
import os, resource, time
from balancer import Executor
def become_a_user():
    resource.setrlimit(resource.RLIMIT_NOFILE, (40, 40))
    if os.getuid() == 0:  # root may pass any number of descriptors
        os.setuid(65534)
with Executor(1, initializer=become_a_user) as executor:
    small = [executor.submit(bytes, 0) for _ in range(2000)]
    large = [executor.submit(bytes, 70_000) for _ in range(400)]
    large[0].add_done_callback(lambda _: time.sleep(0.3))
    print({len(future.result()) for future in large})
"""


def test_a_worker_waits_if_it_has_passed_too_many_files() -> None:
    with program("-c", MANY_FILES) as script:
        assert script.communicate(timeout=PATIENCE_S) == ("{70000}\n", "")
