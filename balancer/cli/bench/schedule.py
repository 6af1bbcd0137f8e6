"""Decide when requests are due: as soon as others end (closed loop) or at fixed times (open loop).

Times are seconds since the start. Latency counts from the time at which a request was due, not from
the time at which it was sent. Otherwise a delayed sender would make the cluster look faster than it
is.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

CONCURRENCY_DEFAULT = 8


@dataclass(frozen=True, slots=True)
class BenchPlan:
    """The settings of a benchmark run. With ``rate_per_s`` it sends at that rate (open loop).

    Otherwise it keeps ``concurrency`` requests open (closed loop).
    """

    payload: bytes
    """The msgpack payload that every request carries."""
    duration_s: float
    timeout_s: float
    concurrency: int = CONCURRENCY_DEFAULT
    rate_per_s: float | None = None
    kill_every_s: float | None = None


BURST_MAX = 64
"""The largest number of requests that the open loop sends in a row before it checks for answers."""
LATE_S = 0.01
LATE_SHARE_MAX = 0.01
"""The largest share of requests that may be sent late (by more than LATE_S) for the report to say
that the schedule was kept."""
CATCH_UP_S = 0.25
"""How long after the planned end of a run a sender that has fallen behind may still send the
requests that were due."""


class ClosedLoop:
    """Keeps a fixed number of requests open: whenever one ends, another one is due."""

    def __init__(self, concurrency: int, duration_s: float) -> None:
        self._concurrency = concurrency
        self._duration_s = duration_s

    def due(self, now_s: float, open_now: int) -> Sequence[float]:
        if self.is_over(now_s):
            return ()
        return (now_s,) * (self._concurrency - open_now)

    def next_due_s(self) -> float:
        return math.inf  # another request has to end first

    def is_over(self, now_s: float) -> bool:
        return now_s >= self._duration_s


class OpenLoop:
    """Sends requests at a fixed rate, whether or not earlier ones are answered."""

    def __init__(self, rate_per_s: float, duration_s: float) -> None:
        self.planned = math.ceil(rate_per_s * duration_s - 1e-6)
        self.sent = 0
        self.late = 0
        """The number of requests that were sent more than LATE_S after they were due."""
        self.behind_max_s = 0.0
        self._rate_per_s = rate_per_s
        self._ends_at_s = duration_s + CATCH_UP_S

    def due(self, now_s: float, open_now: int) -> Sequence[float]:
        """Return the due times of the requests to send now, and count them as sent."""
        if self.is_over(now_s):
            return ()
        end = min(int(now_s * self._rate_per_s) + 1, self.sent + BURST_MAX, self.planned)
        dates = [number / self._rate_per_s for number in range(self.sent, end)]
        for date_s in dates:
            self.behind_max_s = max(self.behind_max_s, now_s - date_s)
            self.late += now_s - date_s > LATE_S
        self.sent += len(dates)
        return dates

    def next_due_s(self) -> float:
        return self.sent / self._rate_per_s if self.sent < self.planned else math.inf

    def is_over(self, now_s: float) -> bool:
        return self.sent >= self.planned or now_s >= self._ends_at_s

    def unsent_by(self, now_s: float) -> int:
        """Return how many requests are still unsent more than LATE_S after their planned time."""
        expected = math.ceil((now_s - LATE_S) * self._rate_per_s)
        return max(0, min(expected, self.planned) - self.sent)


Schedule = ClosedLoop | OpenLoop


def schedule_of(plan: BenchPlan) -> Schedule:
    if plan.rate_per_s is None:
        return ClosedLoop(plan.concurrency, plan.duration_s)
    return OpenLoop(plan.rate_per_s, plan.duration_s)
