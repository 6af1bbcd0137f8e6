"""How the workers of an Executor start, and what may go wrong with it."""

import multiprocessing
import os
import signal
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path

import pytest

from balancer import Executor
from tests.support.handlers import calls
from tests.support.waiting import PATIENCE_S, wait_until


def test_an_initializer_that_fails_says_why() -> None:
    with Executor(1, initializer=calls.refuse, initargs=(3,)) as executor:
        for _ in range(2):
            with pytest.raises(BrokenProcessPool, match="ValueError: not 3"):
                executor.submit(calls.double, 1).result()


def test_an_initializer_that_fails_later_is_tried_again(tmp_path: Path, caplog) -> None:
    outage = tmp_path / "outage"
    with Executor(1, initializer=calls.fail_if, initargs=(outage,)) as executor:
        executor.submit(outage.touch).result()
        executor.submit(calls.leave, 1)
        future = executor.submit(calls.double, 2)
        wait_until(lambda: "cannot start: ValueError: no database" in caplog.text)
        outage.unlink()
        assert future.result(PATIENCE_S) == 4


def test_a_worker_that_is_killed_while_it_starts_costs_no_call(tmp_path: Path) -> None:
    """The arguments of its initializer are larger than a pipe."""
    gate = tmp_path / "gate"
    with Executor(1, initializer=calls.wait_for, initargs=(gate, bytes(1_000_000))) as executor:
        future = executor.submit(calls.double, 2)
        [worker] = executor._processes.values()
        worker.kill()
        gate.touch()
        assert future.result(PATIENCE_S) == 4


def test_ctrl_c_while_a_worker_starts_is_not_logged_and_leaves_the_executor_usable(caplog) -> None:
    class InterruptsSecondStart:
        starts = 0

        def __reduce__(self):
            self.starts += 1
            if self.starts == 2:
                signal.raise_signal(signal.SIGINT)
            return int, ()

    with Executor(2, initializer=abs, initargs=(InterruptsSecondStart(),)) as executor:
        hanging = executor.submit(calls.hang)
        try:
            with pytest.raises(KeyboardInterrupt):
                executor.submit(calls.double, 1)
            assert executor.submit(calls.double, 2).result(PATIENCE_S) == 4
        finally:
            hanging.kill()
    assert "cannot start" not in caplog.text


def test_a_lock_of_another_context_is_named_as_the_reason() -> None:
    value = multiprocessing.get_context("fork").Value("i", 0)
    executor = Executor(1, initializer=calls.set_lock, initargs=(value,))
    with pytest.raises(BrokenProcessPool, match=r"cannot start: .*spawn"):
        executor.submit(int).result(PATIENCE_S)


def use_an_executor(_):
    with Executor(1) as executor:
        return executor.submit(calls.double, 2).result(), multiprocessing.current_process().daemon


def test_a_daemonic_process_can_have_an_executor() -> None:
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        assert pool.map(use_an_executor, [0]) == [(4, True)]


def test_a_replacement_has_the_number_of_its_worker() -> None:
    with Executor(1, max_tasks_per_child=1) as executor:
        assert list(executor.map(os.getenv, ["WORKER_NUMBER"] * 2)) == ["1", "1"]


def test_workers_start_as_they_are_needed(tmp_path: Path) -> None:
    with Executor(2) as executor:
        for number in range(5):
            assert executor.submit(calls.double, number).result() == 2 * number
        (first,) = executor._processes.values()
        meeting = [executor.submit(calls.meet, tmp_path) for _ in range(2)]
        pids = {future.result(PATIENCE_S) for future in meeting}
        assert first.pid in pids
        assert pids == {*executor._processes}
        first.kill()
        first.join()
        assert not first.is_alive()
