"""Tell clients whether the cluster is ready for requests.

The rule is that of ``/readyz`` (``control/readiness.py``), which reads it from the status. A client
asks too often for that.
"""

from balancer.core.pools.pool import Pool, Pools
from balancer.core.pools.spare_slots import Spare
from balancer.core.pools.worker_states import State


class Readiness:
    """Remembers which pools have had a ready worker, until all have had one."""

    def __init__(self, pools: Pools) -> None:
        self._pools = pools
        self._served: set[Pool] = set()
        self._is_start_over = False

    def on_worker_changed(self) -> None:
        if not self._is_start_over:
            self._served.update(pool for pool in self._pools if pool.serving)
            self._is_start_over = bool(self._served) and not self._is_starting()

    def is_ready(self) -> bool:
        if not self._is_start_over and self._is_starting():
            return False
        return any(pool.serving or _starts_on_demand(pool) for pool in self._pools)

    def _is_starting(self) -> bool:
        new = [pool for pool in self._pools if pool.workers and pool not in self._served]
        return not all(map(_starts_on_demand, new))


def _starts_on_demand(pool: Pool) -> bool:
    """Return True if a pool with a range gets a worker for a request, and has no broken one."""
    others = [one for one in pool.workers.values() if pool.spares.get(one.slot) != Spare.STARTING]
    is_broken = any(one.state in (State.DOWN, State.CONNECTING) for one in others)
    return bool(pool.spares) and not is_broken
