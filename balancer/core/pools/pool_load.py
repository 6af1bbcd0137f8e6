"""How long the recent requests of a pool took, and whether the pool is overloaded."""

from bisect import bisect
from collections import deque

RECENT = 256
"""How many durations are remembered."""
FITTING = 0.9
"""A duration above this share of a request's timeout is not expected of it. Otherwise one outlier
would leave no time to wait."""
SIMILAR = 2
"""An overload concerns timeouts up to this many times the one that was missed. So an impatient
client does not cause the refusal of patient ones."""
PROOF_TIMEOUTS = 10
"""After this many timeouts an overload must prove itself again. Otherwise clients that resend each
refused request would prolong it for ever."""


class Estimates:
    """The expected durations of a pool's requests, from recent samples."""

    def __init__(self, recent: deque[tuple[float, str | None]], samples_min: int) -> None:
        self._sorted_s = sorted([took_s for took_s, _ in recent])
        by_route: dict[str | None, list[float]] = {}
        for took_s, route in recent:
            by_route.setdefault(route, []).append(took_s)
        self.shortest_s = {
            route: min(times_s)
            for route, times_s in by_route.items()
            if len(times_s) >= samples_min
        }
        """By route, for routes with enough samples."""

    def longest_s(self, timeout_s: float) -> float:
        """Return the longest recent request duration that fits well into this timeout, or 0."""
        fitting = bisect(self._sorted_s, FITTING * timeout_s)
        return self._sorted_s[fitting - 1] if fitting else 0.0


class PoolLoad:
    """The recent durations of a pool's requests, and whether the pool counts as overloaded."""

    __slots__ = (
        "_missed_at",
        "_recent",
        "is_drained",
        "longest_s",
        "missed_timeout_s",
        "next_look_at",
        "refused_at",
    )

    def __init__(self) -> None:
        self._recent: deque[tuple[float, str | None]] = deque(maxlen=RECENT)
        self.longest_s = 0.0
        """No recent duration is longer."""
        self.missed_timeout_s = 0.0
        """The longest timeout that a request could not meet because it waited. 0: no overload."""
        self._missed_at = self.next_look_at = self.refused_at = 0.0
        self.is_drained = False
        """Under overload: no request was waiting at the latest reply."""

    def record(self, took_s: float, route: str | None) -> None:
        self._recent.append((took_s, route))
        if took_s > self.longest_s:
            self.longest_s = took_s

    def estimate(self, workers: int) -> Estimates:
        """Return the expected durations of the pool's requests. The first requests of a process are
        often slow, so a route needs more than two samples for each worker."""
        self.longest_s = max([took_s for took_s, _ in self._recent], default=0.0)
        return Estimates(self._recent, 2 * workers + 1)

    def record_miss(self, timeout_s: float, now: float) -> None:
        """Mark the pool as overloaded, because a request with this timeout waited for too long."""
        self.end_if_over(now)
        if SIMILAR * timeout_s >= self.missed_timeout_s:
            self.missed_timeout_s = max(timeout_s, self.missed_timeout_s)
            self._missed_at = self.refused_at = now

    def end_if_over(self, now: float) -> None:
        """Stop counting the pool as overloaded once its queue is empty and no request was refused
        for a while. With jobs of mixed length, either alone also happens under overload."""
        timeout_s = self.missed_timeout_s
        is_calm = self.is_drained and now >= self.refused_at + timeout_s
        if is_calm or now >= self._missed_at + PROOF_TIMEOUTS * timeout_s:
            self.missed_timeout_s = 0.0
