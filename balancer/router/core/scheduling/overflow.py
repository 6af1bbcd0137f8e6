"""Send requests to a *fallback pool* while all workers of their own pool are busy.

A pool's setting ``overflow`` names its fallback pool. A request still waits in the queue of its own
pool. Only if a worker of the fallback pool is idle after an event has been handled does that worker
take the request, alone and never in a batch. So the fallback pool serves its own requests first. A
request that finds the queue full goes to an idle worker of the fallback pool at once.
"""

from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.policies import by_preference
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.session_affinity import idle_by_key
from balancer.router.core.requests.containment import avoids
from balancer.router.core.requests.queue import Queue
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.scheduling.attempts import Attempts
from balancer.router.core.scheduling.worker_choice import choose, other_hosts_first


class Overflow:
    """Sends the waiting requests of a busy pool to idle workers of its configured fallback pool."""

    def __init__(self, core: CoreState, queue: Queue, attempts: Attempts) -> None:
        self._core = core
        self._queue = queue
        self._attempts = attempts

    def serve(self, now: float) -> None:
        """Give requests that wait for a busy pool to idle workers of its fallback pool."""
        for full in self._core.pools.order:
            if full.overflow is not None:
                self._serve_full(full, full.overflow, now)

    def _serve_full(self, full: Pool, other: Pool, now: float) -> None:
        # An attempt may bring an ejected worker back, and its own pool's requests then go first.
        pools = self._core.pools
        while other.idle and pools.is_settled and (found := self._next_of(full)) is not None:
            request, worker = found
            self._queue.take(request, full)
            self._attempts.start(request, worker, now)

    def _next_of(self, full: Pool) -> tuple[Request, Worker] | None:
        """Return a busy pool's first request that its fallback pool can take, and the worker."""
        for request in self._queue.all_in(full):
            worker = idle_elsewhere(request, full)
            # A request may be waiting for a batch to fill, although a worker of its own pool is
            # idle. ``choose`` then returns that worker, and the request stays in its pool.
            if worker is not None and choose(request) is full:
                return request, worker
        return None


def idle_elsewhere(request: Request, full: Pool) -> Worker | None:
    """Return an idle worker for the request from a busy pool's fallback pool, or None."""
    pool = full.overflow
    affinity = request.placement.affinity
    if pool is None or not may_overflow(request, pool):
        return None
    if affinity is None or request.runs.attempts:
        idle = other_hosts_first(by_preference(pool), request)
    else:
        idle = idle_by_key(affinity, pool)
    untried = (worker for worker in idle if worker.slot not in request.placement.excluded)
    return next((worker for worker in untried if not avoids(request, worker)), None)


def may_overflow(request: Request, pool: Pool) -> bool:
    """Return True if a request that waits for a busy pool may go to this fallback pool.

    A request with a session key first waits for the usual worker of that key. A suspect stays in
    its own pool. Otherwise it could take down the workers of two pools.
    """
    placement = request.placement
    affinity = placement.affinity
    if affinity is not None and affinity.may_wait and not request.runs.attempts:
        return False
    return pool.name not in placement.excluded_pools and not request.suspicion.is_suspect
