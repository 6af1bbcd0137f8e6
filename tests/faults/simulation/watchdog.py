"""A guard against a core that never returns from one step.

Everything else in the simulation is limited by a number of steps, and needs no real clock.
"""

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager

STEP_CPU_S_MAX = 120.0
"""The processor time after which a step counts as endless. A step takes milliseconds at most."""


class Stuck(BaseException):
    """One step did not end in time. That depends on a real clock, so it never counts as a broken
    promise."""


@contextmanager
def watchdog(count_steps: Callable[[], int]) -> Iterator[None]:
    """Raise Stuck if the count stays the same for ``STEP_CPU_S_MAX`` of processor time."""
    steps_before = -1

    def look(*_: object) -> None:
        nonlocal steps_before
        steps = count_steps()
        if steps == steps_before:
            raise Stuck(f"step {steps} has not ended after {STEP_CPU_S_MAX:g} s of processor time")
        steps_before = steps

    previous = signal.signal(signal.SIGVTALRM, look)
    signal.setitimer(signal.ITIMER_VIRTUAL, STEP_CPU_S_MAX, STEP_CPU_S_MAX)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, previous)
