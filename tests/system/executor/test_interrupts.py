"""Signal handlers that raise in the middle of ``submit`` harm no other call."""

import random
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer import Executor
from tests.support.client.alarms import Interrupted, handling, interrupt
from tests.support.handlers import calls
from tests.support.waiting import PATIENCE_S

INTERRUPTS = 150


@pytest.fixture(scope="module")
def executor():
    with Executor(2) as executor:
        executor.submit(calls.double, 1).result()  # test_interrupted_start.py has the start
        yield executor


# A handler that raises in a callback of a weak reference is only reported.
@pytest.mark.usefixtures("unraisable_errors_ignored")
def test_interrupts_at_any_moment_leave_the_executor_to_all_its_threads(executor) -> None:
    chance, interrupts, stop = random.Random(7), 0, threading.Event()
    with ThreadPoolExecutor(1) as threads:

        def submit() -> int:
            count = 0
            while not stop.is_set():
                assert executor.submit(calls.double, count).result(PATIENCE_S) == 2 * count
                count += 1
            return count

        other = threads.submit(submit)
        try:
            with handling(interrupt):
                while interrupts < INTERRUPTS:
                    interrupts += submit_until_interrupted(executor, chance.uniform(1e-5, 2e-3))
            assert executor.submit(calls.double, 3).result(PATIENCE_S) == 6
        finally:
            stop.set()
        assert other.result(PATIENCE_S)


@pytest.mark.usefixtures("unraisable_errors_ignored")
def test_an_interrupt_while_a_large_call_is_submitted_costs_no_other_call(executor) -> None:
    chance, interrupts = random.Random(7), 0
    with handling(interrupt):
        while interrupts < INTERRUPTS / 10:
            interrupts += submit_until_interrupted(executor, chance.uniform(1e-5, 2e-3), 900_000)


def submit_until_interrupted(executor: Executor, after_s: float, extra_bytes: int = 0) -> bool:
    """Submit calls until the timer ends. Those that were submitted must have their results."""
    futures, is_interrupted = [], False
    extra = bytes(extra_bytes)
    try:
        signal.setitimer(signal.ITIMER_REAL, after_s)
        for number in range(100):
            futures.append(executor.submit(calls.double, number, extra))
        signal.setitimer(signal.ITIMER_REAL, 0)
    except Interrupted:
        is_interrupted = True
    assert [future.result(PATIENCE_S) for future in futures] == [*range(0, 2 * len(futures), 2)]
    return is_interrupted
