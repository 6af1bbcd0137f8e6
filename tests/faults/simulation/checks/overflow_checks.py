"""Check which requests of a full pool go to the pool that it overflows into."""

from collections.abc import Iterator
from itertools import chain

from tests.faults.simulation.checks.order_checks import is_preferred
from tests.faults.simulation.checks.session_checks import has_no_room, may_leave
from tests.faults.simulation.records.batch_rules import fill_until, up_for
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import (
    Availability,
    OpenRequest,
    State,
    Violation,
    Worker,
)
from tests.faults.simulation.records.sessions import could_take
from tests.faults.simulation.records.turns import rank_of


def _untried(model: CoreModel, request: OpenRequest, pool: str) -> list[Worker]:
    """Return the workers of the pool that are idle or busy and have not failed the request."""
    slots = [slot for slot in model.worker_table.slots[pool] if slot not in request.excluded_slots]
    workers = [model.worker_table.workers.get(slot) for slot in slots]
    return [one for one in workers if one is not None and one.state in (State.IDLE, State.BUSY)]


def _full_pools(model: CoreModel, now: float, request: OpenRequest) -> Iterator[str]:
    """Yield the pool for which the request must wait, because all its workers are busy.

    A later pool is possible, too, while timers are handled: the workers may be overdue by now.
    """
    for pool, _ in model.pools_of(request):
        workers = [] if pool in request.excluded_pools else _untried(model, request, pool)
        if any(worker.state is State.IDLE for worker in workers):
            return
        if pool not in request.excluded_pools and model.may_grow(request, pool):
            yield pool
            return
        if workers:
            yield pool
            attempts = [worker.attempt for worker in workers]
            if model.event is not None or any(one and one.times_out_at > now for one in attempts):
                return


def _just_overdue(model: CoreModel, now: float, request: OpenRequest) -> Iterator[str]:
    """Yield the pools of the request in which a worker's time ends at this moment. Requests may
    have waited for that worker until the balancer handled its timer, the last of several."""
    for pool, slots in model.pools_of(request) if model.event is None else ():
        attempts = [
            model.worker_table.workers[s].attempt for s in slots if s in model.worker_table.workers
        ]
        is_over = any(one is not None and one.over_since == now for one in attempts)
        if pool not in request.excluded_pools and is_over:
            yield pool


def is_overflow(model: CoreModel, now: float, request: OpenRequest, chosen: Worker) -> bool:
    """Return True if the worker may have the request because the request's own pool is full."""
    return (
        model.has_overflow
        and chosen.state is State.IDLE
        and not request.is_suspect
        and may_leave(model, now, request)
        and any(
            model.overflow_of(pool) == chosen.pool
            for pool in chain(_full_pools(model, now, request), _just_overdue(model, now, request))
        )
    )


def check_has_grown(model: CoreModel, request: OpenRequest) -> None:
    """Check that a full pool starts a worker before its request overflows, if it can."""
    full = up_for(model, request)[0]
    free = {*model.worker_table.spares.free(full)} - request.excluded_slots
    if free and not has_no_room(model, request) and not model.worker_table.count_coming(full):
        raise Violation("grows", f"{request} overflows, and none of {free} starts")


def check_overflow(model: CoreModel, now: float, request: OpenRequest, chosen: Worker) -> None:
    """Check that requests for the worker's own pool go first, then the retries of the full one."""
    for worker in _untried(model, request, chosen.pool):
        if worker.state is State.IDLE and is_preferred(model, request, worker, chosen):
            raise Violation("sweep order", f"{worker.id} comes before {chosen.id}")
    for other in model.queued.values():
        if (
            other is request
            or other.is_suspect
            or chosen.id.slot in other.excluded_slots
            or chosen.pool in other.declined_pools
            or fill_until(model.limits, other) >= now
        ):
            continue
        if model.availability(other) is Availability.IDLE:
            if up_for(model, other)[0] == chosen.pool and could_take(model, other, chosen):
                raise Violation("overflow", f"{request} goes to {chosen.id} before {other}")
        elif _is_behind(model, request, other) and is_overflow(model, now, other, chosen):
            raise Violation("turn", f"{request.arrived} overflows before {other.arrived}")


def _is_behind(model: CoreModel, request: OpenRequest, other: OpenRequest) -> bool:
    """Return True if both certainly wait for the same pool with the same priority, and only the
    other one is a retry."""
    rank, others = rank_of(request), rank_of(other)
    if rank[0] != others[0] or rank <= others:
        return False
    return up_for(model, request)[0] == up_for(model, other)[0]


def _idle_elsewhere(model: CoreModel, request: OpenRequest) -> Iterator[Worker]:
    """Yield the workers that could take the request at once, because its own pool is full."""
    if not model.has_overflow:
        return
    for pool in _full_pools(model, model.now, request):
        elsewhere = model.overflow_of(pool)
        if elsewhere is not None and elsewhere not in request.declined_pools:
            for worker in _untried(model, request, elsewhere):
                if worker.state is State.IDLE:
                    yield worker


def could_overflow(model: CoreModel, request: OpenRequest) -> bool:
    """Return True if a request must go to another pool when the queue is full."""
    if request.is_sticky and model.limits.sticky_wait_s is None:
        return False
    return next(_idle_elsewhere(model, request), None) is not None


def check_overflowing(model: CoreModel, now: float) -> None:
    """Check that no request waits for a full pool while another pool could take it. One that waited
    to share a batch when the pool became full may wait on."""
    waiting = model.waiting[Availability.BUSY]
    if not waiting:
        return
    targets = {model.overflow_of(pool) for pool in model.worker_table.slots}
    if not any(one.state is State.IDLE and one.pool in targets for one in model.worker_table.all()):
        return
    for request in waiting:
        may_wait = request.is_suspect or request.is_sticky
        if may_wait or fill_until(model.limits, request) >= now:
            continue
        worker = next(_idle_elsewhere(model, request), None)
        if worker is not None:
            raise Violation("overflow", f"{request} waits, and {worker.id} is idle")
