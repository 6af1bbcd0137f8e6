"""The backoff before a dead process is restarted, when to give up, and the causes of restarts."""

import random
from dataclasses import dataclass, field
from enum import StrEnum

READY_LONG_ENOUGH_S = 1.0
FIRST_DELAY_S = 0.1
DELAY_MAX_S = 30.0
REMOTE_DELAY_MAX_S = 5.0
"""The limit for a worker on another machine."""
JITTER = 0.2
FAILED_STARTS_MAX = 5
FAILED_STARTS_WINDOW_S = 60.0


@dataclass(slots=True)
class RestartPolicy:
    """The backoff between restarts of one process, and the limit of its failed starts.

    The death of a process that held a request counts against the request, any other death against
    the slot.
    """

    delay_max_s: float = DELAY_MAX_S
    quick_deaths: int = 0
    failed_starts: list[float] = field(default_factory=list)

    def delay_s(
        self, now: float, ready_for_s: float | None, *, held_request: bool = False
    ) -> float | None:
        """Record a death, and return the backoff before the next start. Return None after too many
        failed starts.

        ``ready_for_s`` is None if the process never became ready. Delays vary at random, so that
        slots which failed together do not restart together.
        """
        if ready_for_s is None:
            recent = [at for at in self.failed_starts if at > now - FAILED_STARTS_WINDOW_S]
            self.failed_starts = [*recent, now]
            if len(self.failed_starts) >= FAILED_STARTS_MAX:
                return None
        elif held_request or ready_for_s >= READY_LONG_ENOUGH_S:
            self.quick_deaths = 0
            return 0.0
        delay_s: float = FIRST_DELAY_S * 2 ** min(self.quick_deaths, 10)
        self.quick_deaths += 1
        return min(self.delay_max_s, delay_s) * (1 + random.uniform(-JITTER, JITTER))


def describe_delay(delay_s: float | None) -> str:
    """Return a backoff as the log states it: "at once" or "in 0.4 s"."""
    return f"in {delay_s:.1f} s" if delay_s else "at once"


class RestartCause(StrEnum):
    """Why a worker process was restarted. The status and the metrics count restarts by this."""

    SIGNAL = "signal"
    EXIT = "exit"
    HUNG = "hung"
    UNRESPONSIVE = "unresponsive"
    STARTUP = "startup"
    BY_HAND = "by_hand"
    RECYCLED = "recycled"
