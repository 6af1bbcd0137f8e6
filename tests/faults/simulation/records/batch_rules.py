"""The model's rules for batches: which requests wait for a batch to fill, and how large it may
be."""

from collections.abc import Iterator
from itertools import chain

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Batching
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import NEVER, TINY_S, OpenRequest, State, Worker

HAND_OVER_S = 0.0005
"""Work that takes no longer than this may go to one worker, instead of being shared out."""


def fill_until(limits: Limits, request: OpenRequest) -> float:
    """Return until when the request may wait for a batch to fill, or minus infinity if it may not.
    That wait takes at most half of the time for which the request may wait for a worker."""
    if limits.batch_max < 2 or limits.batch_wait_s <= 0 or request.must_go_alone:
        return -NEVER
    ends_at = min(request.deadline, request.patience_ends_at or NEVER)
    return request.arrived_at + min(limits.batch_wait_s, (ends_at - request.arrived_at) / 2)


def up_for(model: CoreModel, request: OpenRequest) -> tuple[str, list[Worker]]:
    """Return the pool that the request waits for, and its untried workers that are idle or busy. It
    is the first pool that has such a worker, or can start one."""
    for pool, slots in model.sweep(request):
        if pool in request.excluded_pools:
            continue
        workers = (
            model.worker_table.workers.get(s) for s in slots if s not in request.excluded_slots
        )
        up = [w for w in workers if w is not None and w.state in (State.IDLE, State.BUSY)]
        if up or model.may_grow(request, pool):
            return pool, up
    return "", []


def waits_in(model: CoreModel, now: float, request: OpenRequest) -> str | None:
    """Return the pool in which the request may wait for a batch to fill, although a worker is idle.

    The core knows that such a wait is over only once it has handled its timers.
    """
    until = fill_until(model.limits, request)
    if until == -NEVER or (model.event is None and now >= until + TINY_S):
        return None
    pool, workers = up_for(model, request)
    is_idle = any(worker.state is State.IDLE for worker in workers)
    is_whole = any(worker.batching is Batching.WHOLE for worker in workers)
    return pool if is_idle and is_whole else None


def is_due(model: CoreModel, requests: list[OpenRequest]) -> bool:
    """Whether the waiting requests fill a batch, and an idle worker could take it."""
    return len(requests) >= model.limits.batch_max and any(
        worker.state is State.IDLE and worker.batching is Batching.WHOLE
        for request in requests
        for worker in up_for(model, request)[1]
    )


def room_for(model: CoreModel, now: float, worker: Worker) -> int:
    """Return how many requests a batch to this worker may hold now. The caller also checks
    ``batch_max``."""
    limits = model.limits
    workers = list(_free_or_busy(model, now, worker.pool))
    if worker.batching is Batching.EACH:
        quickest_s = model.worker_table.quickest_s.get(worker.pool, 0.0)
        in_budget = limits.batch_budget_s / quickest_s + TINY_S if quickest_s else NEVER
        # If one request fits into the budget, a batch of two is allowed, because only a batch shows
        # exactly how long its requests take.
        at_least = 2 if quickest_s < limits.batch_budget_s else 1
        # Each worker should get a share of the waiting requests, unless they take less time than
        # handing them over does.
        shared = _share(model, now, worker.pool, len(workers))
        at_once = HAND_OVER_S / quickest_s + TINY_S if quickest_s else NEVER
        return int(min(limits.batch_max, max(shared, at_once), max(at_least, in_budget)))
    if limits.batch_wait_s > 0:
        return limits.batch_max
    idle = sum(other.state is State.IDLE for other in workers)
    return _share(model, now, worker.pool, idle)


def _share(model: CoreModel, now: float, pool: str, workers: int) -> int:
    """Return each worker's share of the requests that wait for the pool, rounded up."""
    requests = chain(model.queued.values(), model.unplaced.values())
    waiting = sum(may_wait_for(model, now, request, pool) for request in requests)
    return -(-waiting // max(1, workers))


def _free_or_busy(model: CoreModel, now: float, pool: str) -> Iterator[Worker]:
    """Yield the pool's workers that are certainly idle or busy. While timers are handled, a worker
    whose timeout has come may be overdue already."""
    for slot in model.worker_table.slots[pool]:
        worker = model.worker_table.workers.get(slot)
        if worker is None:
            continue
        is_known = model.event is not None or (
            worker.attempt is not None and worker.attempt.times_out_at > now
        )
        if worker.state is State.IDLE or (worker.state is State.BUSY and is_known):
            yield worker


def may_wait_for(model: CoreModel, now: float, request: OpenRequest, pool: str) -> bool:
    """Whether the request may be waiting for this pool, because no earlier pool can take it."""
    if request.is_final or pool in request.excluded_pools:
        return False
    for earlier, _ in model.sweep(request):
        if earlier == pool:
            return True
        if earlier not in request.excluded_pools and any(
            worker.id.slot not in request.excluded_slots
            for worker in _free_or_busy(model, now, earlier)
        ):
            return False
        if earlier not in request.excluded_pools and model.may_grow(request, earlier):
            return False
    return False
