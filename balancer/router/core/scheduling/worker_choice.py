"""Choose where a request goes next. These functions change no state.

The pools are asked in their order. If a pool's workers are busy, the request waits for that pool.
If a pool has no worker up, or only workers that the request avoids, the pool is skipped, unless it
can start a worker on demand (``scaling.py``).

Within a pool, the worker that became idle last is asked first, because its memory is still in the
CPU's caches. With 64 workers and only enough load for 4, that costs a third less than round robin.
A pool can have another policy (``pools/policies.py``), and a request with a session key prefers the
worker to which that key is mapped.

A request avoids each worker that has declined it or sent an invalid reply, and normally each that
has timed out on it. After a death or a hang, ``requests/containment.py`` restricts it further. All
other workers are called *untried* below, including the process that replaces a dead worker. An
ejected worker is asked only if no idle or busy untried worker is left.

A request that must wait for a pool may go to a fallback pool instead: see ``overflow.py``.
"""

from collections.abc import Collection, Iterable, Iterator, Set
from itertools import chain

from balancer.protocol.fast_dataclass import record
from balancer.router.core.pools.policies import by_preference
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.session_affinity import idle_by_key
from balancer.router.core.pools.worker_states import IN_ROTATION, State
from balancer.router.core.requests.containment import avoided_slots, can_spare, may_take
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.wait_log import WaitCause


@record
class AwaitWorker:
    """The decision that a request waits, because no untried worker is idle or busy, but such a
    worker may come back."""

    is_alive: bool
    """True if one of the awaited workers has a living process, for example because it is overdue or
    still connecting. The request may then wait until its deadline."""
    is_starting: bool = False
    """True if one of the awaited workers is down, and our launcher will start it."""
    is_failing: bool = False
    """True if the awaited workers all keep failing to start. Only an item waits for such
    workers."""


@record
class GiveUp:
    """The decision that a request ends, because no worker is left to try."""


Choice = Worker | Pool | AwaitWorker | GiveUp
"""Where a request goes next: to this worker now, into the queue of this busy pool, into a wait for
a worker to come back, or nowhere."""
_GIVE_UP = GiveUp()
_SLOW = State.OVERDUE, State.LAST_RESORT
_ALIVE = *_SLOW, State.CONNECTING, State.ASKED, State.EJECTED


def choose(request: Request) -> Choice:
    """Return where the request should go now, regardless of other requests.

    Provided that the request may have another attempt now, find the first pool that has an idle or
    busy worker which the request does not avoid, or that can start one. If such a worker is idle,
    the request goes to it. Otherwise the request waits for that pool.
    """
    placement = request.placement
    if placement.is_final:  # for example, the request is marked ``once`` and may have run
        return _GIVE_UP
    if request.runs.attempts and request.suspicion.is_restricted:
        return _choose_restricted(request)
    excluded = placement.excluded
    for pool in placement.pools:
        if pool.name in placement.excluded_pools:
            continue
        if pool.idle:
            for worker in _idle_in_order(request, pool):
                if worker.slot not in excluded:
                    return worker
        if _has_untried_serving(pool, excluded) or _may_provide_worker(pool, excluded):
            return pool
    return _choose_among_unavailable(request)


def _choose_restricted(request: Request) -> Choice:
    """Choose as ``choose`` does, for a request that has lost a worker. A pool is skipped if the
    request avoids all its workers that are in rotation."""
    excluded = request.placement.excluded
    avoided_pool = None
    for pool in request.placement.pools_left():
        # This test saves asking each idle worker. A process with lanes may run a suspect already,
        # and can then take another.
        if not request.suspicion.is_suspect or pool.has_lanes or can_spare(pool):
            for worker in _untried(_idle_in_order(request, pool), excluded):
                if may_take(worker, request):
                    return worker
        unwanted = excluded.union(avoided_slots(request, pool))
        if _has_untried_serving(pool, unwanted) or _may_provide_worker(pool, unwanted):
            return pool
        if _has_untried_serving(pool, excluded):
            avoided_pool = pool
    return avoided_pool or _choose_among_unavailable(request)


def no_worker_left(request: Request) -> bool:
    """Return True if no worker can take the request, neither now nor after a wait."""
    return isinstance(choose(request), GiveUp)


def all_stay_dead(request: Request) -> bool:
    """Return True if no living worker can take the request, and dead ones are not restarted."""
    if any(pool.settings.restarts for pool in request.placement.pools):
        return False
    choice = choose(request)
    return isinstance(choice, GiveUp) or (isinstance(choice, AwaitWorker) and not choice.is_alive)


def cause_of_wait(request: Request, choice: Choice) -> WaitCause:
    """Return why a request has to wait, after ``choose`` has made this choice for it."""
    if request.suspicion.is_suspect and isinstance(choice, Worker | Pool):
        return WaitCause.SUSPECTED
    if isinstance(choice, Worker):  # it waits for a batch to fill
        return WaitCause.BUSY_WORKERS
    excluded = request.placement.excluded
    if isinstance(choice, Pool):
        is_busy = _has_untried_serving(choice, excluded) or _has_slow_worker(choice, excluded)
        return WaitCause.BUSY_WORKERS if is_busy else WaitCause.NO_WORKER_UP
    pools = request.placement.pools_left()
    if any(_has_slow_worker(pool, excluded) for pool in pools):
        return WaitCause.BUSY_WORKERS
    return WaitCause.NO_WORKER_UP


def _has_slow_worker(pool: Pool, excluded: Set[str]) -> bool:
    """Return True if an untried worker runs a request, although it is overdue or ejected."""
    return _has_untried(pool, _SLOW, excluded)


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
    """Decide what becomes of a request when none of its untried workers is idle or busy.

    The request goes to an ejected worker as its last resort. If there is none, it waits for a
    worker that may come back. It is given up only if there is nothing to wait for.
    """
    placement = request.placement
    excluded = placement.excluded
    is_down = False  # an untried worker is dead or cannot be reached
    is_starting = False  # and the launcher starts a new process for it
    is_alive = False  # an untried worker lives, but is overdue, still connecting or ejected
    for pool in placement.pools_left():
        ejected = _untried(pool.unavailable[State.EJECTED].values(), excluded)
        last_resort = next((worker for worker in ejected if may_take(worker, request)), None)
        if last_resort is not None:
            return last_resort
        down = _untried(pool.unavailable[State.DOWN].values(), excluded)
        is_down = is_down or _has_untried(pool, (State.DOWN,), excluded)
        # The pool has the function, so a worker with it is about to take an unfit one's place.
        is_down = is_down or not placement.unfit.isdisjoint(pool.workers)
        is_starting = is_starting or (pool.own > 0 and any(worker.is_ours for worker in down))
        is_alive = is_alive or _has_untried(pool, _ALIVE, excluded)
    if is_down or is_alive:
        return AwaitWorker(is_alive, is_starting)
    if request.arrival.is_item and any(one.failing - excluded for one in placement.pools_left()):
        return AwaitWorker(is_alive=False, is_failing=True)
    return _GIVE_UP


def _may_provide_worker(pool: Pool, excluded: Set[str]) -> bool:
    """Return True if the pool starts workers on demand and can provide an untried worker, either by
    starting one or by keeping one that was about to stop."""
    slots = chain(pool.spares, pool.unavailable[State.ASKED])
    return any(slot not in excluded for slot in slots)


def other_hosts_first(workers: Iterable[Worker], request: Request) -> list[Worker]:
    """Sort workers for a retry. If a worker has died or become unreachable while running the
    request, the other workers on its host go last, because the whole host may be down."""
    return sorted(workers, key=lambda worker: worker.host in request.placement.lost_hosts)


def _untried(workers: Iterable[Worker], excluded: Set[str]) -> Iterator[Worker]:
    return (worker for worker in workers if worker.slot not in excluded)


def _has_untried(pool: Pool, states: Iterable[State], excluded: Set[str]) -> bool:
    """Return True if the pool has an untried worker in one of these states out of rotation."""
    return any(not pool.unavailable[state].keys() <= excluded for state in states)


def _has_untried_serving(pool: Pool, excluded: Set[str]) -> bool:
    """Return True if the pool has an idle or busy worker whose slot is not in ``excluded``."""
    if pool.serving > len(excluded):
        return True
    untried = _untried(pool.workers.values(), excluded)
    return pool.serving > 0 and any(worker.state in IN_ROTATION for worker in untried)


def has_unasked_pool(request: Request) -> bool:
    """Return True if the request has a pool left whose handler has not seen it yet."""
    tried = {one.worker for one in request.history.tried}
    slots_of_pools = [{*pool.workers, *pool.spares} for pool in request.placement.pools_left()]
    return any(slots and not tried & slots for slots in slots_of_pools)


def pools_with_same_work(pool: Pool, pools: Collection[Pool]) -> frozenset[str]:
    """Return the names of this pool and of the pools that would do the same work for a request: the
    pools that split the load with it by weight, its fallback pool, and the pools whose fallback it
    is."""
    same = {pool, *[one for one in pools if one.overflow is pool or pool.overflow is one]}
    if any(one.settings.weight is not None for one in same):
        same.update([one for one in pools if one.settings.weight is not None])
    return frozenset([one.name for one in same])
