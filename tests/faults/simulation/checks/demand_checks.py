"""Checks that a pool with a range starts workers for waiting requests, and stops only unneeded
ones.

``CoreModel`` knows the pool that each request waits for. So unlike ``range_checks.py``, these
checks also cover weights, fallback pools and overflow. They run only in worlds without lanes.
"""

from collections.abc import Iterator

from balancer.router.core.actions import StartWorker, StopWorker
from tests.faults.simulation.records.batch_rules import may_wait_for, up_for
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import Availability, OpenRequest, State, Violation


def check_start(model: CoreModel, now: float, action: StartWorker) -> None:
    worker_table = model.worker_table
    pool = worker_table.spares.pool_of[action.slot]
    bounds = worker_table.spares.ranges.get(pool)
    if bounds is None or len(worker_table.slots[pool]) < bounds.least:
        return
    requests = (*model.queued.values(), *model.unplaced.values())
    waiting = [request for request in requests if _may_need_start(model, now, request, pool)]
    count = len(waiting) if model.event is None else _count_waiters(waiting)
    shunned = {slot for request in waiting for slot in request.excluded_slots}
    if count <= model.worker_table.count_coming(pool, shunned):
        raise Violation("no stampede", f"{action}, and only {waiting} wait for {pool}")


def _may_need_start(model: CoreModel, now: float, request: OpenRequest, pool: str) -> bool:
    if pool in request.declined_pools:
        return False
    if model.event is not None:  # while timers are handled, a sticky wait may be over
        up_in, workers = up_for(model, request)
        if request.is_sticky and (up_in != pool or workers):
            return False
    full = [one for one in _overflowing_into(model, pool) if not _has_spare(model, one)]
    return any(may_wait_for(model, now, request, one) for one in (pool, *full))


def check_stop(model: CoreModel, now: float, action: StopWorker) -> None:
    """Check that no waiting request could have used the worker that is stopped."""
    worker = model.worker_table.find(action.worker)
    worker.state = State.ASKED
    model.forget_availabilities()
    for request in model.queued.values():
        is_open = worker.id.slot not in request.excluded_slots
        if is_open and worker.pool not in request.excluded_pools and _is_plain(request):
            waits_in = up_for(model, request)[0]
            is_for_pool = worker.pool in (waits_in, model.overflow_of(waits_in))
            if is_for_pool and model.availability(request) is Availability.BUSY:
                raise Violation("only idle ones stop", f"{action}, and {request} waits for it")


def check_growing(model: CoreModel) -> None:
    """Check that a worker is coming for each request that waits for busy ones, if a slot is
    free."""
    for pool in model.worker_table.spares.ranges if model.queued else ():
        free = model.worker_table.spares.free(pool)
        waiting = [*_certainly_waiting(model, pool, free)] if free else []
        table = model.worker_table
        has_places = all(table.count_coming(pool, one.excluded_slots) for one in waiting)
        if not has_places or _count_waiters(waiting) > table.count_coming(pool):
            raise Violation("grows", f"{waiting} wait, and {free} are free")


def _certainly_waiting(model: CoreModel, pool: str, free: list[str]) -> Iterator[OpenRequest]:
    full = [one for one in _overflowing_into(model, pool) if not _has_spare(model, one)]
    for request in model.waiting[Availability.BUSY]:
        is_open = pool not in request.excluded_pools and request.excluded_slots.isdisjoint(free)
        if is_open:
            waits_in, workers = up_for(model, request)
            is_alone = waits_in == pool and not workers
            pools = (pool,) if request.is_suspect else (pool, *full)
            if is_alone or (not request.is_sticky and waits_in in pools):
                yield request


def _count_waiters(requests: list[OpenRequest]) -> int:
    """Count the requests. Those that wait for the worker of the same key count as one."""
    return len({request.arrived.key if request.is_sticky else request for request in requests})


def _is_plain(request: OpenRequest) -> bool:
    return not (request.is_sticky or request.is_suspect)


def _overflowing_into(model: CoreModel, pool: str) -> list[str]:
    return [one for one in model.worker_table.slots if model.overflow_of(one) == pool]


def _has_spare(model: CoreModel, pool: str) -> bool:
    return bool(model.worker_table.spares.slots_of(pool))
