"""The model's rules for hedges: when one may begin, and how many are allowed.

A hedge is a second attempt that runs at the same time as a slow one.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field

from balancer.protocol.default_limits import HEDGE_P95, Limits
from tests.faults.simulation.records.records import TINY_S

_BURST = 10
_SHORTEST_S = 0.001
_SAMPLES, _UPDATE_EVERY = 200, 20


@dataclass(slots=True)
class PoolHistory:
    took_s: list[float] = field(default_factory=list)
    attempts: int = 0
    hedged_after: list[int] = field(default_factory=list)
    """For each hedge, how many ordinary attempts the pool had begun before it."""


class HedgeHistory:
    """The attempts and hedges of each pool. Each reload of the configuration starts a new
    history."""

    def __init__(self, limits: Limits) -> None:
        self._after, self._cost = limits.hedge_after, limits.tries_per_hedge
        self.after_s = self._after if isinstance(self._after, float) else None
        """After how long an attempt counts as slow, if that is a fixed time."""
        self._pools: defaultdict[str, PoolHistory] = defaultdict(PoolHistory)

    def note_attempt(self, pool: str) -> None:
        self._pools[pool].attempts += 1

    def note_hedge(self, pool: str) -> None:
        self._pools[pool].hedged_after.append(self._pools[pool].attempts)

    def note_end(self, pool: str, took_s: float) -> None:
        self._pools[pool].took_s.append(took_s)

    def is_slow(self, pool: str, took_s: float) -> bool:
        """Whether an attempt that has taken this long may be hedged."""
        if self._after == HEDGE_P95:
            others = self._pools[pool].took_s
            known = others[: len(others) // _UPDATE_EVERY * _UPDATE_EVERY][-_SAMPLES:]
            shorter = sum(one <= took_s + TINY_S for one in known)
            return took_s >= _SHORTEST_S and bool(known) and shorter >= 0.95 * len(known)
        return self.after_s is not None and took_s >= self.after_s - TINY_S

    def allows_one(self, pool: str) -> bool:
        """Whether one more hedge keeps the pool within one hedge for each ``tries_per_hedge``
        attempts. That must hold since the beginning, and, apart from a burst, since each earlier
        hedge."""
        history = self._pools[pool]
        hedged: Sequence[int] = history.hedged_after
        if (len(hedged) + 1) * self._cost > history.attempts:
            return False
        return all(
            (len(hedged) - number + 1) * self._cost
            <= history.attempts - before + _BURST * self._cost
            for number, before in enumerate(hedged)
        )
