"""Choose where a request goes next, in pure functions.

The order of the pools is a preference. A pool with busy workers is waited for, and a pool with no
worker up is skipped, unless it has a range and can start one (``scaling.py``). Within a pool the
worker that became idle last is asked first, because its memory is in the caches: of 64 workers
under the load of 4, that costs a third less than taking turns. A pool can have another policy, and
a request with a key prefers the worker of that key.

A worker that has declined, sent an invalid reply or timed out is not asked again. The process that
replaces a dead one may be. An ejected worker is asked only if no worker in rotation is left.

A request that must wait for a pool may go to another one instead: see ``overflow``.
"""

from collections.abc import Collection, Iterable, Iterator, Set

from balancer.core.fast_dataclass import record
from balancer.core.pools.policies import by_preference
from balancer.core.pools.pool import Pool, Worker
from balancer.core.pools.session_affinity import idle_by_key
from balancer.core.pools.worker_states import IN_ROTATION, State
from balancer.core.requests.request_lifecycle import Request


@record
class AwaitWorker:
    """The decision that a request waits, because a worker that it has not tried may come back."""

    is_alive: bool
    """True if such a worker is alive: overdue or still connecting. It will reply or be killed."""
    is_starting: bool = False
    """True if our launcher starts such a worker."""


@record
class GiveUp:
    """The decision that a request ends, because no worker is left to try."""


Choice = Worker | Pool | AwaitWorker | GiveUp
"""The worker to ask now, the pool to wait for until a worker is idle there, or neither."""
_GIVE_UP = GiveUp()
_AWAITS_OVERDUE = AwaitWorker(is_alive=True)


def choose(request: Request) -> Choice:
    """Return where the request should go now, regardless of other requests.

    The first pool decides that has a worker which the request does not avoid: the request goes to
    that worker if it is idle, and otherwise waits for the pool.
    """
    placement = request.placement
    if request.awaits_overdue:
        return _AWAITS_OVERDUE
    if placement.is_final:  # for example, the request is marked ``once`` and may have run
        return _GIVE_UP
    excluded = placement.excluded
    for pool in placement.pools:
        if pool.name in placement.excluded_pools:
            continue
        if pool.idle:
            for worker in _idle_in_order(request, pool):
                if worker.slot not in excluded:
                    return worker
        if _has_untried_serving(pool, excluded) or _may_provide_worker(request, pool):
            return pool
    return _choose_among_unavailable(request)


def no_worker_left(request: Request) -> bool:
    """Return True if no worker can take the request, neither now nor after a wait."""
    return isinstance(choose(request), GiveUp)


def _idle_in_order(request: Request, pool: Pool) -> Iterable[Worker]:
    """Return the pool's idle workers in the order in which the request asks them."""
    placement = request.placement
    idle: Iterable[Worker]
    # A session key counts only for the first attempt. The key's worker may die again and again, so
    # after a failure any worker will do.
    if placement.affinity is not None and not request.runs.attempts:
        idle = idle_by_key(placement.affinity, pool)
    else:
        idle = by_preference(pool)
    return other_hosts_first(idle, request) if placement.lost_hosts else idle


def _choose_among_unavailable(request: Request) -> Choice:
    """Decide about a request for which no worker is idle or busy that it has not tried.

    The request goes to an ejected worker as its last resort. Without one, it waits for a late
    answer, or for a worker that may come back. Only if there is nothing to wait for is it given up.
    """
    placement = request.placement
    excluded = placement.excluded
    is_down = False
    is_alive = False
    is_starting = False
    for pool in placement.pools:
        if pool.name in placement.excluded_pools:
            continue
        unavailable = pool.unavailable()
        last_resort = next(_untried(unavailable.ejected, excluded), None)
        if last_resort is not None:
            return last_resort
        is_down = is_down or _has_untried(unavailable.down, excluded)
        is_starting = is_starting or any(
            worker.is_ours for worker in _untried(unavailable.down, excluded)
        )
        is_alive = (
            is_alive
            or _has_untried(unavailable.unresponsive, excluded)
            or _has_untried(unavailable.last_resorts, excluded)
        )
    if request.runs.overdue:
        return _AWAITS_OVERDUE
    if is_down or is_alive:
        return AwaitWorker(is_alive, is_starting)
    return _GIVE_UP


def _may_provide_worker(request: Request, pool: Pool) -> bool:
    """Return True if a pool with a range can start a worker that the request has not tried, or can
    keep one that was about to stop."""
    asked = [one.slot for one in pool.unavailable().unresponsive if one.state is State.ASKED]
    return any(slot not in request.placement.excluded for slot in [*pool.spares, *asked])


def other_hosts_first(workers: Iterable[Worker], request: Request) -> list[Worker]:
    """Sort workers for a retry: those on hosts where the request already lost a worker go last."""
    return sorted(workers, key=lambda worker: worker.host in request.placement.lost_hosts)


def _untried(workers: Iterable[Worker], excluded: Set[str]) -> Iterator[Worker]:
    return (worker for worker in workers if worker.slot not in excluded)


def _has_untried(workers: Collection[Worker], excluded: Set[str]) -> bool:
    return len(workers) > len(excluded) or next(_untried(workers, excluded), None) is not None


def _has_untried_serving(pool: Pool, excluded: Set[str]) -> bool:
    """Return True if the pool has an idle or busy worker whose slot is not in ``excluded``."""
    if pool.serving > len(excluded):
        return True
    untried = _untried(pool.workers.values(), excluded)
    return pool.serving > 0 and any(worker.state in IN_ROTATION for worker in untried)


def has_unasked_pool(request: Request) -> bool:
    """Return True if the request has a pool left whose handler has not seen it yet."""
    tried = {one.worker for one in request.history.tried}
    placement = request.placement
    left = [pool for pool in placement.pools if pool.name not in placement.excluded_pools]
    return any(
        slots and not tried & slots for slots in [{*one.workers, *one.spares} for one in left]
    )


def pools_with_same_work(pool: Pool, pools: Collection[Pool]) -> frozenset[str]:
    """Return the names of this pool and of the pools that would do the same work for the request:
    those that split the load with it, or are linked to it as a fallback."""
    same = {pool, *[one for one in pools if one.overflow is pool or pool.overflow is one]}
    if any(one.settings.weight is not None for one in same):
        same.update([one for one in pools if one.settings.weight is not None])
    return frozenset([one.name for one in same])
