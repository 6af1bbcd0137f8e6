"""Tell clients whether the cluster is ready for requests.

The cluster becomes ready when each pool has had a ready worker, or can start one on demand. After
that, one usable worker in any pool is enough. The HTTP check ``/readyz`` has the same rule
(``protocol/control/readiness.py``), but applies it to the cluster's full status. Clients ask too
often to build a status each time, so this module reads the pools directly.

A cluster may serve a web application and also have pools of plain functions (``is_behind_app``).
Clients call only the functions, so in such a cluster the usable worker must be in one of those
pools. ``/readyz`` requires a worker of the web application instead.
"""

from balancer.router.core.pools.all_pools import Pools
from balancer.router.core.pools.pool import Pool
from balancer.router.core.pools.spare_slots import Spare
from balancer.router.core.pools.worker_states import State


class Readiness:
    """Decides whether the cluster is ready. During the cluster's start, it remembers which pools
    have had a ready worker."""

    def __init__(self, pools: Pools) -> None:
        self._pools = pools
        self._pools_once_ready: set[Pool] = set()
        self._has_started = False
        """True once the cluster's start is over: some pool has had a ready worker, and no pool
        still waits for its first one."""

    def on_worker_changed(self) -> None:
        if not self._has_started:
            self._pools_once_ready.update(pool for pool in self._pools if pool.serving)
            self._has_started = bool(self._pools_once_ready) and not self._is_starting()

    def is_ready(self) -> bool:
        if not self._has_started and self._is_starting():
            return False
        behind_app = [pool for pool in self._pools if pool.settings.is_behind_app]
        return any(pool.serving or _starts_on_demand(pool) for pool in behind_app or self._pools)

    def _is_starting(self) -> bool:
        """Return True if some pool still waits for its first ready worker. Pools without any
        configured worker, and pools that start workers on demand, do not count."""
        new = [pool for pool in self._pools if pool.workers and pool not in self._pools_once_ready]
        return not all(map(_starts_on_demand, new))


def _starts_on_demand(pool: Pool) -> bool:
    """Return True if the pool can start a worker when a request needs one, as with ``-w 0..8``. A
    pool does not count while one of its existing workers is down or reconnecting."""
    others = [one for one in pool.workers.values() if pool.spares.get(one.slot) != Spare.STARTING]
    is_broken = any(one.state in (State.DOWN, State.CONNECTING) for one in others)
    return bool(pool.spares) and not is_broken
