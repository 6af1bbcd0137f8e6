"""Who waits for others to fill a batch, and how many there may be in one: by the books alone."""

from collections.abc import Iterator
from itertools import chain

from balancer.core.default_limits import Limits
from balancer.core.events import Batching
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import NEVER, TINY_S, OpenRequest, State, Worker

HAND_OVER_S = 0.0002
"""What is done within so long is not worth sharing."""


def fill_until(limits: Limits, request: OpenRequest) -> float:
    """Until when the request may be made to wait for company, if it is at all: never for more than
    half of the time for which it may wait for a worker."""
    if limits.batch_max < 2 or limits.batch_wait_s <= 0 or request.must_go_alone:
        return -NEVER
    ends_at = min(request.deadline, request.patience_ends_at or NEVER)
    return request.arrived_at + min(limits.batch_wait_s, (ends_at - request.arrived_at) / 2)


def up_for(model: CoreModel, request: OpenRequest) -> tuple[str, list[Worker]]:
    """The first pool in which somebody untried is free or busy, or can be started; and all who are
    free or busy."""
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
    """The pool in whose line the request may wait though somebody is idle: until others join it.

    Until the balancer has looked at the clock it does not know that such a wait is over.
    """
    until = fill_until(model.limits, request)
    if until == -NEVER or (model.event is None and now >= until + TINY_S):
        return None
    pool, workers = up_for(model, request)
    is_idle = any(worker.state is State.IDLE for worker in workers)
    is_whole = any(worker.batching is Batching.WHOLE for worker in workers)
    return pool if is_idle and is_whole else None


def is_due(model: CoreModel, requests: list[OpenRequest]) -> bool:
    """Whether those who wait for company are enough, and somebody could take them."""
    return len(requests) >= model.limits.batch_max and any(
        worker.state is State.IDLE and worker.batching is Batching.WHOLE
        for request in requests
        for worker in up_for(model, request)[1]
    )


def room_for(model: CoreModel, now: float, worker: Worker) -> int:
    """The most that a batch to this worker may hold now, but for ``batch_max``."""
    limits = model.limits
    workers = list(_free_or_busy(model, now, worker.pool))
    if worker.batching is Batching.EACH:
        quickest_s = model.worker_table.quickest_s.get(worker.pool, 0.0)
        in_budget = limits.batch_budget_s / quickest_s + TINY_S if quickest_s else NEVER
        # Where one request fits, a second may go along: only a batch tells exactly what it takes.
        at_least = 2 if quickest_s < limits.batch_budget_s else 1
        # Everybody is to find something, but for what is done sooner than handed over.
        shared = _share(model, now, worker.pool, len(workers))
        at_once = HAND_OVER_S / quickest_s + TINY_S if quickest_s else NEVER
        return int(min(limits.batch_max, max(shared, at_once), max(at_least, in_budget)))
    if limits.batch_wait_s > 0:
        return limits.batch_max
    idle = sum(other.state is State.IDLE for other in workers)
    return _share(model, now, worker.pool, idle)


def _share(model: CoreModel, now: float, pool: str, workers: int) -> int:
    """Who waits is shared out among so many."""
    requests = chain(model.queued.values(), model.unplaced.values())
    waiting = sum(may_wait_for(model, now, request, pool) for request in requests)
    return -(-waiting // max(1, workers))


def _free_or_busy(model: CoreModel, now: float, pool: str) -> Iterator[Worker]:
    """Certainly: at the very date of its timeout a worker may be overdue already."""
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
    """Whether the request may stand in this pool's line: no earlier one is open to it."""
    if request.is_final or request.awaits_overdue or pool in request.excluded_pools:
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
