"""The delay and the budget for hedging: sending a slow request to a second worker."""

from collections import deque

from balancer.core.default_limits import HEDGE_P95
from balancer.core.events import HedgeDue
from balancer.core.timers import Timer, Timers

SAMPLES = 200
"""The 95th percentile is that of so many recent attempts."""
UPDATE_EVERY = 20
"""It is calculated after this many attempts, because that costs some 10 us."""
BURST = 10
"""So many hedges may follow each other at once, if there were few before."""

_SHORTEST_S = 0.001
"""What takes less is not slow, even if most requests take less."""
_NEVER = float("inf")


class HedgeRules:
    """Decides when and how often a pool may send a slow request to a second worker (hedging)."""

    __slots__ = ("_took_s", "_unspent", "_until_update", "after_s", "timer", "tries_per_hedge")

    def __init__(self, after: float | str, tries_per_hedge: int) -> None:
        self.after_s = _NEVER if after == HEDGE_P95 else float(after)
        """How long a worker may have a request before another one gets it, too. Infinite until
        enough is known."""
        self._took_s = deque[float](maxlen=SAMPLES) if after == HEDGE_P95 else None
        self._until_update = UPDATE_EVERY
        self.tries_per_hedge = tries_per_hedge
        self._unspent = 0
        """Attempts that have not paid for a hedge yet."""
        self.timer: Timer | None = None
        """Due when the next attempt may have to be hedged, or earlier."""

    def begin_attempt(self, pool: str, now: float, timers: Timers) -> None:
        """Note a new attempt: it adds to the budget for sending slow requests to a second worker,
        and sets the timer that checks whether it is slow."""
        self._unspent = min(self._unspent + 1, BURST * self.tries_per_hedge)
        self.watch(now + self.after_s, pool, timers)

    def watch(self, due_at: float, pool: str, timers: Timers) -> None:
        """Set the timer that looks for slow requests in the pool, unless it is due earlier. One
        timer is enough for all workers, because most attempts end before it is due."""
        if due_at < _NEVER and (self.timer is None or self.timer.when > due_at):
            timers.cancel(self.timer)
            self.timer = timers.set(due_at, HedgeDue(pool))

    def spend(self) -> bool:
        """Use up budget to send one slow request to a second worker; False if none is left."""
        if self._unspent < self.tries_per_hedge:
            return False
        self._unspent -= self.tries_per_hedge
        return True

    def record(self, took_s: float) -> None:
        """Record a request's duration, to learn how long a request must run to count as slow."""
        if self._took_s is None:
            return
        self._took_s.append(took_s)
        self._until_update -= 1
        if not self._until_update:
            self._until_update = UPDATE_EVERY
            p95_s = sorted(self._took_s)[len(self._took_s) * 95 // 100]
            self.after_s = max(p95_s, _SHORTEST_S)
