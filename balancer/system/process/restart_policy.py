"""The backoff before a dead process is restarted, and the causes of restarts."""

import math
import random
from dataclasses import dataclass
from enum import StrEnum

READY_LONG_ENOUGH_S = 1.0
FIRST_DELAY_S = 0.1
DELAY_MAX_S = 5.0
JITTER = 0.2
FAILED_STARTS_MAX = 5
"""After this many failed starts in a row, the caller may give up a process that has never been
ready, because its code is probably broken. A process that has been ready before is still restarted,
but from then on only one failed start is logged every LOG_INTERVAL_S.
"""
LOG_INTERVAL_S = 60.0


@dataclass(slots=True)
class RestartPolicy:
    """The backoff between restarts of one process, and which of its failed starts are logged.

    A process that dies while it runs a request is restarted at once, because the request may be to
    blame. So is a process that was ready for READY_LONG_ENOUGH_S. Every other death doubles the
    delay, up to ``delay_max_s``.
    """

    delay_max_s: float = DELAY_MAX_S
    quick_deaths: int = 0
    failed_starts: int = 0
    """Number of starts in a row that have failed."""
    must_log: bool = True
    """Whether the latest death should be logged. False for most of a long series of failed
    starts.
    """
    _logged_at: float = -math.inf

    def delay_s(
        self, now: float, ready_for_s: float | None, *, held_request: bool = False
    ) -> float:
        """Record a death, and return the backoff before the next start.

        ``ready_for_s`` is how long the process was ready, or None if it never became ready.
        ``held_request`` says that it died while it ran a request, or for another reason that does
        not blame its code. Delays vary at random, so that workers which failed together do not
        restart together.
        """
        self.failed_starts = self.failed_starts + 1 if ready_for_s is None else 0
        is_due = now >= self._logged_at + LOG_INTERVAL_S
        self.must_log = self.failed_starts <= FAILED_STARTS_MAX or is_due
        if self.must_log:
            self._logged_at = now
        if ready_for_s is not None and (held_request or ready_for_s >= READY_LONG_ENOUGH_S):
            self.quick_deaths = 0
            return 0.0
        delay_s: float = FIRST_DELAY_S * 2 ** min(self.quick_deaths, 10)
        self.quick_deaths += 1
        return min(self.delay_max_s, delay_s) * (1 + random.uniform(-JITTER, JITTER))

    @property
    def is_failing(self) -> bool:
        return self.failed_starts >= FAILED_STARTS_MAX

    @property
    def log_note(self) -> str:
        """A suffix for a log line, which says that from now on most failed starts are not logged.
        It is empty until FAILED_STARTS_MAX starts in a row have failed.
        """
        if not self.is_failing:
            return ""
        return (
            f" ({self.failed_starts} failed starts in a row; "
            "further failures are logged once a minute)"
        )


def describe_delay(delay_s: float | None) -> str:
    """Return a backoff as the log states it: "at once" or "in 0.4 s"."""
    return f"in {delay_s:.1f} s" if delay_s else "at once"


class RestartCause(StrEnum):
    """Why a worker process was restarted. The status and the metrics have one restart counter for
    each cause.
    """

    SIGNAL = "signal"
    EXIT = "exit"
    HUNG = "hung"
    MEMORY = "memory"
    UNRESPONSIVE = "unresponsive"
    STARTUP = "startup"
    BY_HAND = "by_hand"
    RECYCLED = "recycled"

    @property
    def is_failure(self) -> bool:
        """True unless the restart was intended: ordered by a user (BY_HAND), or a planned
        replacement (RECYCLED). The Prometheus alert ``WorkerDied`` in docs/guides/monitoring.md
        reports exactly the causes for which this is True.
        """
        return self not in (RestartCause.BY_HAND, RestartCause.RECYCLED)
