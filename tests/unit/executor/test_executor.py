"""An Executor does what a ProcessPoolExecutor does, and a crash costs the crashing call alone."""

import asyncio
import copy
import itertools
import json
import math
import multiprocessing
import sys
import threading
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from balancer import CallTimedOut, Executor, WorkerDied
from tests.support.handlers import calls
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

lock = multiprocessing.get_context("spawn").Lock()


@pytest.fixture(scope="module")
def executor() -> Iterator[Executor]:
    with Executor(2, initializer=calls.set_lock, initargs=(lock,), timeout=NEVER_S) as executor:
        yield executor


def test_submit_and_map_return_the_results_of_their_calls(executor: Executor) -> None:
    assert executor.submit(calls.double, 3).result() == 6
    assert list(executor.map(calls.double, range(10))) == [*range(0, 20, 2)]
    assert list(executor.map(calls.double, range(10), chunksize=4)) == [*range(0, 20, 2)]


def test_the_initializer_can_share_a_lock_with_the_workers(executor: Executor) -> None:
    assert not executor.submit(calls.is_locked).result()
    with lock:
        assert executor.submit(calls.is_locked).result()


def test_an_exception_comes_with_its_traceback(executor: Executor) -> None:
    error = executor.submit(calls.refuse, 3).exception()
    assert isinstance(error, ValueError)
    assert "in refuse" in "".join(traceback.format_exception(error))


@pytest.mark.parametrize(
    "create",
    [
        partial(calls.PaymentError, 402, "no money"),
        partial(calls.CodeError, 7),
        partial(calls.FrozenError, "tea", 3),
        partial(calls.DiskError, "/data"),
        partial(calls.ReducedError, 5),
        partial(FileNotFoundError, 2, "No such file", "rows.csv"),
        partial(ImportError, "no module", name="tea"),
        partial(UnicodeDecodeError, "utf-8", b"\xff", 0, 1, "invalid"),
        partial(json.JSONDecodeError, "unexpected", "{]", 1),
    ],
    ids=lambda create: create.func.__name__,
)
def test_an_exception_keeps_its_class_text_and_attributes(executor: Executor, create) -> None:
    def facts(error):
        names = ("code", "item", "filename", "errno", "name", "start", "pos", "is_rebuilt")
        return type(error), str(error), [getattr(error, name, None) for name in names]

    expected = copy.copy(create()) if create.func is calls.ReducedError else create()
    raised = executor.submit(calls.raise_new, create).exception()
    assert facts(raised) == facts(executor.submit(create).result()) == facts(expected)
    assert "in raise_new" in str(raised.__cause__)
    group = executor.submit(ExceptionGroup, "several", [create()]).result()
    assert facts(group.exceptions[0]) == facts(expected)


def test_an_exception_that_cannot_be_pickled_keeps_its_text_and_place(executor: Executor) -> None:
    error = executor.submit(calls.fail_with_lock).exception()
    assert "KeyError: 'held'" in str(error)
    assert "in fail_with_lock" in "".join(traceback.format_exception(error))


def test_a_crash_fails_its_own_call_and_says_where(executor: Executor) -> None:
    futures = [executor.submit(calls.double, number) for number in range(4)]
    crashed, left = executor.submit(calls.crash), executor.submit(calls.leave, 3)
    futures += [executor.submit(calls.double, number) for number in range(4, 8)]
    assert [future.result() for future in futures] == [*range(0, 16, 2)]
    with pytest.raises(WorkerDied, match=r"(?s)killed by SIGABRT.*in crash"):
        crashed.result()
    with pytest.raises(BrokenProcessPool, match="exited with code 3"):
        left.result()


@pytest.mark.parametrize(
    ("function", "argument", "error"),
    [
        (calls.double, threading.Lock(), "cannot pickle '_thread.lock'"),
        (calls.get_lock, None, "cannot pickle '_thread.lock'"),
        (calls.double, calls.Unloadable(), "not 3"),
        (calls.Unloadable, None, "not 3"),
        (sys.exit, "that is an answer", "that is an answer"),
    ],
)
def test_what_cannot_be_sent_fails_its_own_call(
    executor: Executor, function: Callable[..., Any], argument: object, error: str
) -> None:
    failed = executor.submit(function, *[argument] * (argument is not None))
    assert error in str(failed.exception())


def test_a_program_may_hold_a_lock_that_the_pickling_of_its_arguments_needs(
    executor: Executor,
) -> None:
    guarded = calls.Guarded()
    executor.submit(calls.double, 1).result()  # so that a worker is idle
    with guarded.lock:
        future = executor.submit(calls.double, 2, guarded)
    assert future.result() == 4


def test_arguments_and_results_may_be_large(executor: Executor) -> None:
    data = bytes(5_000_000)
    assert executor.submit(bytes.__add__, data, data).result() == data + data


def test_asyncio_can_wait_for_it(executor: Executor) -> None:
    async def run() -> list[Any]:
        loop = asyncio.get_running_loop()
        runs = [loop.run_in_executor(executor, calls.double, number) for number in range(3)]
        crash = loop.run_in_executor(executor, calls.crash)
        return await asyncio.gather(*runs, crash, return_exceptions=True)

    *results, error = asyncio.run(run())
    assert results == [0, 2, 4]
    assert isinstance(error, WorkerDied)


def test_asyncio_can_stop_waiting_for_a_call(executor: Executor, tmp_path: Path) -> None:
    async def run() -> int:
        loop = asyncio.get_running_loop()
        call = loop.run_in_executor(executor, calls.wait_for, tmp_path / "release")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(call, 0.05)
        (tmp_path / "release").touch()
        return await loop.run_in_executor(executor, calls.double, 2)

    assert asyncio.run(run()) == 4


def test_a_callback_that_exits_costs_no_other_call(executor: Executor, tmp_path: Path) -> None:
    """The result of a call may be SystemExit, which its callback then raises."""
    has_callback = tmp_path / "has_callback"
    left = executor.submit(calls.exit_after, has_callback)
    left.add_done_callback(lambda future: future.result())
    has_callback.touch()
    futures = [executor.submit(calls.double, number) for number in range(4)]
    assert [future.result(PATIENCE_S) for future in futures] == [0, 2, 4, 6]


def test_a_worker_runs_no_more_calls_than_it_may() -> None:
    """Those that were already on their way to it go to the next one, whatever their size."""
    with Executor(1, max_tasks_per_child=2) as executor:
        futures = [executor.submit(calls.get_pid, bytes(100_000)) for _ in range(5)]
        pids = [future.result() for future in futures]
    assert sorted(Counter(pids).values()) == [1, 2, 2]


def test_a_call_that_exits_its_worker_with_code_0_fails_as_worker_died() -> None:
    with Executor(1, max_tasks_per_child=2) as executor:
        failed = executor.submit(calls.leave, 0)
        assert isinstance(failed.exception(PATIENCE_S), WorkerDied)


def test_a_call_that_hangs_is_repeated_as_often_as_allowed_and_says_where() -> None:
    def names_the_function() -> bool:
        with pytest.raises(CallTimedOut, match=r"within 0.2 s \(try 2\)") as raised:
            executor.submit(calls.hang).result()
        return "in hang" in str(raised.value)

    with Executor(1, initializer=calls.double, initargs=(1,), retries=1, timeout=0.2) as executor:
        wait_until(names_the_function)  # a slow worker may not have reached it


def test_a_retry_survives_a_crash_and_infinite_timeouts_are_forever(tmp_path: Path) -> None:
    with Executor(1, retries=1, timeout=math.inf) as executor:
        results = executor.map(calls.crash_once, [tmp_path / "marker"], timeout=math.inf)
        assert list(results) == ["survived"]


def test_one_call_can_have_its_own_timeout(executor: Executor) -> None:
    future = executor.schedule(calls.hang, timeout=0.05)
    error = future.exception(PATIENCE_S)
    assert isinstance(error, CallTimedOut)
    assert isinstance(error, TimeoutError)
    assert [one.why for one in error.tries] == ["timeout"]
    assert executor.schedule(int, ["ff"], {"base": 16}).result() == 255
    with pytest.raises(ValueError, match="positive number"):
        executor.schedule(int, timeout=0)


def test_a_call_that_timed_out_raises_worker_died_and_not_timeout_error(executor: Executor) -> None:
    future = executor.schedule(calls.hang, timeout=0.05)
    future.exception(PATIENCE_S)

    def poll() -> None:
        for _ in range(100):
            with suppress(TimeoutError):
                future.result(1)

    with pytest.raises(WorkerDied, match="did not end within"):
        poll()


def test_a_killed_call_is_not_retried_and_costs_no_other(tmp_path: Path) -> None:
    runs, release = tmp_path / "runs", tmp_path / "release"
    with Executor(1, retries=3) as executor:
        running = executor.submit(calls.append_and_wait, runs, release)
        waiting = [executor.submit(calls.double, number) for number in range(9)]
        wait_until(lambda: runs.exists() and runs.read_text())
        assert not running.cancel()
        assert waiting[0].kill()
        assert running.kill()
        assert "the program killed the call" in str(running.exception(PATIENCE_S))
        assert [future.result(PATIENCE_S) for future in waiting[1:]] == [*range(2, 18, 2)]
        assert waiting[0].cancelled()
        assert not waiting[1].kill()
    assert runs.read_text() == "run\n"


@pytest.mark.parametrize("chunksize", [1, 3])
def test_map_reads_only_as_far_ahead_as_its_buffer(executor: Executor, chunksize: int) -> None:
    numbers = itertools.count()
    results = executor.map(calls.double, numbers, buffersize=2, chunksize=chunksize)
    assert next(numbers) == 2 * chunksize
    assert list(itertools.islice(results, 2 * chunksize)) == [*range(0, 4 * chunksize, 2)]
    assert next(numbers) == 4 * chunksize + 1
    with pytest.raises(ValueError, match="buffersize"):
        executor.map(calls.double, numbers, buffersize=0)
