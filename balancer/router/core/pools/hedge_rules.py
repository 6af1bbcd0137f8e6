"""The delay and the budget for hedging: sending a slow request to a second worker."""

from collections import deque

from balancer.protocol.default_limits import HEDGE_P95
from balancer.router.core.timer_events import HedgeDue
from balancer.router.core.timers import Timer, Timers

SAMPLES = 200
"""How many recent attempts are kept for computing the 95th percentile of their durations."""
UPDATE_EVERY = 20
"""The percentile is computed again only after this many attempts, because that costs some 10 us."""
BURST = 10
"""How many hedges a pool can save up while it needs none, and then make in quick succession."""

_SHORTEST_S = 0.001
"""The lower bound for the delay that is taken from the percentile. A request that has run for less
than this time is not slow, even if most requests are quicker still."""
_NEVER = float("inf")


class HedgeRules:
    """Decides when and how often a pool may send a slow request to a second worker (hedging)."""

    __slots__ = ("_took_s", "_unspent", "_until_update", "after_s", "timer", "tries_per_hedge")

    def __init__(self, after: float | str, tries_per_hedge: int) -> None:
        self.after_s = _NEVER if after == HEDGE_P95 else float(after)
        """How long a worker may have a request before a second worker gets it, too. If the delay is
        the 95th percentile, it is infinite until enough durations have been recorded."""
        self._took_s = deque[float](maxlen=SAMPLES) if after == HEDGE_P95 else None
        self._until_update = UPDATE_EVERY
        self.tries_per_hedge = tries_per_hedge
        self._unspent = 0
        """The budget for hedges. Each ordinary attempt adds 1, and each hedge costs
        ``tries_per_hedge``."""
        self.timer: Timer | None = None
        """The pool's timer for finding slow attempts. It is due no later than the next running
        attempt becomes slow."""

    def begin_attempt(self, pool: str, now: float, timers: Timers) -> None:
        """Note that a request was sent to a worker of the pool. This adds to the budget for hedges,
        and makes sure that the timer fires by the time at which the request would count as slow."""
        self._unspent = min(self._unspent + 1, BURST * self.tries_per_hedge)
        self.watch(now + self.after_s, pool, timers)

    def watch(self, due_at: float, pool: str, timers: Timers) -> None:
        """Set the timer that looks for slow requests in the pool, unless it is due earlier. One
        timer is enough for all workers, because most attempts end before it is due."""
        if due_at < _NEVER and (self.timer is None or self.timer.when > due_at):
            timers.cancel(self.timer)
            self.timer = timers.set(due_at, HedgeDue(pool))

    def spend(self) -> bool:
        """Take the cost of one hedge from the budget and return True, or return False if the budget
        is too small."""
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
