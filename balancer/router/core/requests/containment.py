"""Say which workers may take a request that has lost a worker, so that a bad request cannot take a
pool out of service, and a broken worker cannot get good requests refused.

1. A suspect (``suspicion.py``) waits behind the other requests, and gets a worker only while less
   than a third of its pool is being replaced or runs another suspect. A dead worker that will not
   come back does not count.
2. A slot is *broken* once two requests that were no suspects have died there, with no reply in
   between. It does not count for rule 1, and its crashes make no suspects, unless all slots have
   crashed. A request that has lost a worker avoids it. After a second loss, it also avoids every
   slot whose latest attempt has ended in a death, because a whole machine may be broken. It avoids
   a slot only while a better one is up or starting.

A broken slot is always the first to be idle again. Without rule 2, it would get all attempts of a
healthy request, which would then be refused as poison. It is neither paused nor restarted more
slowly, because poison could then do the same to healthy workers.

Both rules read only the present state (``pools/losses.py``). A request waits for them in the
ordinary queue.
"""

from collections.abc import Collection

from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.worker_states import IN_ROTATION, State
from balancer.router.core.requests.request_lifecycle import Request

SHARE = 3


def may_take(worker: Worker, request: Request) -> bool:
    """Return True if both rules let this worker take the request now."""
    is_held = request.suspicion.is_suspect and not can_spare(worker.pool, worker.slot)
    return not is_held and not avoids(request, worker)


def can_spare(pool: Pool, slot: str = "") -> bool:
    """Return True if rule 1 lets the pool take a suspect. A ``slot`` that has room for it, and runs
    a suspect already, is not counted as at risk, because another adds nothing to the risk."""
    losses = pool.losses
    at_risk = len(losses.at_risk) - (slot in losses.at_risk)
    size = pool.serving + len(losses.away)
    if at_risk and _has_sound_slot(pool):
        for broken in losses.broken:
            at_risk -= broken in losses.at_risk and broken != slot
            size -= broken in losses.away or pool.workers[broken].state in IN_ROTATION
    return not at_risk or SHARE * at_risk < size


def is_fault_of_slot(worker: Worker, request: Request) -> bool:
    """Return True if a crash of this worker is explained by its slot, and not by the request."""
    is_broken = worker.slot in worker.pool.losses.broken
    return is_broken and any(map(_has_sound_slot, request.placement.pools))


def _has_sound_slot(pool: Pool) -> bool:
    return len(pool.losses.crashed) < len(pool.workers)


def avoids(request: Request, worker: Worker) -> bool:
    """Return True if rule 2 keeps the request from this worker."""
    if not request.suspicion.is_restricted or worker.slot not in _doubted(request, worker.pool):
        return False
    return bool(avoided_slots(request, worker.pool))


def avoided_slots(request: Request, pool: Pool) -> Collection[str]:
    """Return the slots of this pool from which rule 2 keeps a request that has lost a worker."""
    doubted, pools = _doubted(request, pool), request.placement.pools_left()
    return doubted if doubted and any(_has_better_slot(request, one) for one in pools) else ()


def _doubted(request: Request, pool: Pool) -> Collection[str]:
    return pool.losses.crashed if request.suspicion.deaths > 1 else pool.losses.broken


def _has_better_slot(request: Request, pool: Pool) -> bool:
    excluded, doubted = request.placement.excluded, _doubted(request, pool)
    better = (
        one for slot, one in pool.workers.items() if not (slot in excluded or slot in doubted)
    )
    if any(
        one.state is not State.DOWN or pool.loading.get(one.slot, one.is_ours) for one in better
    ):
        return True
    return any(slot not in excluded and slot not in doubted for slot in pool.spares)
