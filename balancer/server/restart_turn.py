"""The steps of one remote worker's restart, which is called its *turn*.

1. TESTING: the worker's supervisor tests whether the handler's code can be imported. The worker
   keeps serving.
2. FINISHING: the worker finishes its requests, and gets no new ones. When it is idle, the balancer
   sends the order to restart, as the last message on its link.
3. STARTING: the old process is gone, and the next one is not ready yet.

This module only decides, and is told the time. ``remote_restarts.py`` acts on the steps.
"""

import math
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from balancer.core.events import WorkerId
from balancer.server.links.loss_causes import LossCause
from balancer.wire.supervisor_messages import Answer


class Step(Enum):
    TESTING = auto()
    FINISHING = auto()
    STARTING = auto()
    DONE = auto()
    FAILED = auto()
    DROPPED = auto()
    """The worker was lost before its restart began. A command waits for it, or skips it."""


class Sign(Enum):
    """What the balancer has learnt about the worker."""

    TEST_PASSED = auto()
    TEST_FAILED = auto()
    RECYCLED = auto()
    """The process has ended by itself, at a limit of strict recycling."""
    GONE = auto()
    OTHER_LINK = auto()
    NEXT_READY = auto()
    CANNOT_START = auto()
    LATE = auto()


TRANSITIONS: dict[Step, dict[Sign, Step]] = {
    Step.TESTING: {
        # Under load, each process may reach its limit before its import test has ended. The next
        # process loads the new code anyway, so it serves as the restart.
        Sign.RECYCLED: Step.STARTING,
        Sign.GONE: Step.DROPPED,
        Sign.TEST_FAILED: Step.FAILED,
        Sign.TEST_PASSED: Step.FINISHING,
    },
    Step.FINISHING: {Sign.GONE: Step.STARTING, Sign.OTHER_LINK: Step.STARTING},
    Step.STARTING: {
        # Only the old process knows the test. If it has connected again, the order was lost.
        Sign.TEST_PASSED: Step.FINISHING,
        Sign.NEXT_READY: Step.DONE,
        Sign.CANNOT_START: Step.FAILED,
        Sign.LATE: Step.FAILED,
    },
}
"""For each step, the signs that end it, in the order in which they count. Only the last step needs
a time limit here: the supervisor limits the import test, and requests have their own deadlines."""


class Slot(NamedTuple):
    """The present state of the worker's place in its pool, and the limits of that pool."""

    worker: WorkerId | None
    """The id of the link to the ready process, old or new. None while there is no such process."""
    answer: Answer | None
    """That process's answer to the latest order. None before the first."""
    cannot_start: bool
    is_strict: bool
    stop_grace_s: float
    startup_timeout_s: float


@dataclass(slots=True)
class Turn:
    """The state of one worker's restart."""

    old_worker: WorkerId
    why: str
    """The reason for the restart, as a text for the log."""
    began_at: float
    step: Step = Step.TESTING
    step_began_at: float = math.inf
    trouble: str = ""
    """Why the turn has failed."""

    @property
    def test(self) -> str:
        """The id of the turn's import test."""
        return str(self.began_at)

    def advance(self, slot: Slot, now: float) -> bool:
        """Take the next step if it is due, and return True in that case."""
        signs = self._signs(slot, now)
        sign = next((one for one in TRANSITIONS[self.step] if one in signs), None)
        if sign is None:
            return False
        self.step, self.step_began_at = TRANSITIONS[self.step][sign], now
        self.trouble = signs[sign]
        if self.step is Step.FINISHING and slot.worker is not None:
            self.old_worker = slot.worker
        return True

    def _signs(self, slot: Slot, now: float) -> dict[Sign, str]:
        """Return the signs that hold now, each with the trouble that it means, if any."""
        signs = {}
        is_old = slot.worker == self.old_worker
        if slot.worker is None:
            signs[Sign.GONE] = ""
        elif not is_old:
            signs[Sign.OTHER_LINK] = ""
        if slot.is_strict and not is_old:
            signs[Sign.RECYCLED] = ""
        if slot.answer is not None and not is_old:
            signs[Sign.NEXT_READY] = ""
        if slot.answer is not None and slot.answer.tested == self.test:
            signs[Sign.TEST_FAILED if slot.answer.error else Sign.TEST_PASSED] = slot.answer.error
        if slot.cannot_start:
            signs[Sign.CANNOT_START] = LossCause.CANNOT_START
        if now > self.step_began_at + slot.stop_grace_s + slot.startup_timeout_s:
            signs[Sign.LATE] = f"not ready within startup_timeout ({slot.startup_timeout_s:g} s)"
        return signs
