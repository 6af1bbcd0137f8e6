"""The steps of one remote worker's restart, which is called its *turn*.

A turn has three steps:

1. TESTING: the supervisor tests whether the handler's code can be imported. The worker keeps
   serving.
2. FINISHING: the worker finishes its requests, and gets no new ones. When it is idle, the balancer
   sends the order to restart, as the last message on its link.
3. STARTING: the old process is gone, and the next one is not ready yet.

This module is only the state machine: it does no I/O, and gets the time as an argument.
``remote_restarts.py`` acts on the steps.
"""

import math
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from balancer.protocol.vocabulary import WorkerId
from balancer.protocol.wire.supervisor_messages import Answer
from balancer.router.links.loss_causes import LossCause


class Step(Enum):
    TESTING = auto()
    FINISHING = auto()
    STARTING = auto()
    DONE = auto()
    FAILED = auto()
    DROPPED = auto()
    """The worker was lost during the import test, so this turn is abandoned. If the user has asked
    for the restart, ``remote_restarts.py`` then waits for the worker to return, or skips it."""


class Sign(Enum):
    """An observation about the worker that can move its turn to another step."""

    TEST_PASSED = auto()
    TEST_FAILED = auto()
    RECYCLED = auto()
    """The old process is gone, and its pool has ``strict_recycling``. With that option, a process
    exits by itself as soon as it reaches a limit such as ``max_requests``."""
    GONE = auto()
    OTHER_LINK = auto()
    NEXT_READY = auto()
    CANNOT_START = auto()
    LATE = auto()


TRANSITIONS: dict[Step, dict[Sign, Step]] = {
    Step.TESTING: {
        # With ``strict_recycling`` under load, every process may reach its limit and exit before
        # its import test has ended. The next process loads the new code anyway, so its start counts
        # as the restart.
        Sign.RECYCLED: Step.STARTING,
        Sign.GONE: Step.DROPPED,
        Sign.TEST_FAILED: Step.FAILED,
        Sign.TEST_PASSED: Step.FINISHING,
    },
    Step.FINISHING: {Sign.GONE: Step.STARTING, Sign.OTHER_LINK: Step.STARTING},
    Step.STARTING: {
        # Only the old process can report that this turn's import test has passed. If that report
        # arrives now, the old process has reconnected without getting the order to restart. Go back
        # a step, so that the order is sent again.
        Sign.TEST_PASSED: Step.FINISHING,
        Sign.NEXT_READY: Step.DONE,
        Sign.CANNOT_START: Step.FAILED,
        Sign.LATE: Step.FAILED,
    },
}
"""For each step, the signs that end it, each with the step that follows. If several signs apply,
the first one listed wins. Only the last step needs a time limit here: the supervisor limits the
import test, and requests have their own deadlines."""


class Slot(NamedTuple):
    """The present state of the worker's slot, and the limits of its pool."""

    worker: WorkerId | None
    """The id of the link to the ready process, old or new. None while there is no such process."""
    answer: Answer | None
    """The ready process's answer to the latest order. None if it has not answered any yet."""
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
        """Return the signs that apply now. Each maps to an error message if it means that the
        restart has failed, and otherwise to an empty string."""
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
