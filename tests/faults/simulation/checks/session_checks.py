"""Checks of requests with a key: which worker gets them, and the field ``sticky`` of the answer."""

from balancer.protocol.vocabulary import AttemptFailure, Sticky
from balancer.router.core.actions import Answer
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import (
    AT_ONCE,
    NEVER,
    TINY_S,
    OpenRequest,
    Violation,
    Worker,
)
from tests.faults.simulation.records.sessions import open_slots, own_order


def check_keeper(model: CoreModel, now: float, request: OpenRequest, chosen: Worker) -> None:
    """Check that a request goes to another worker than its key prefers only after it has waited for
    that worker, or if the queue has no room for it."""
    is_open = chosen.id.slot in open_slots(model, request, model.worker_table.slots[chosen.pool])
    if not is_open and not may_leave(model, now, request):
        raise Violation("sticky", f"{request} goes to {chosen}")


def may_leave(model: CoreModel, now: float, request: OpenRequest) -> bool:
    """Whether the request need not wait for the worker of its key, or has no key."""
    wait_s = model.limits.sticky_wait_s
    is_over = model.event is None and (
        (request.sticky_until or NEVER) <= now + TINY_S or wait_s == 0
    )
    return not request.is_sticky or is_over or (wait_s is not None and has_no_room(model, request))


def has_no_room(model: CoreModel, request: OpenRequest) -> bool:
    """Whether the queue has no room for the request. A retry may exceed the queue's limit by one
    batch for each worker."""
    limits = model.limits
    extra = model.worker_table.slot_count() * limits.batch_max if request.attempts else 0
    extra += model.extra_room(request)
    joining = model.unplaced.values()
    waiting = len(model.queued) + len(joining) - 1
    size_bytes = model.queued_bytes + sum(other.arrived.size_bytes for other in joining)
    limit_bytes = limits.queue_limit_bytes + extra * limits.max_body_bytes
    return waiting >= limits.queue_limit + extra or size_bytes > limit_bytes


def could_move(model: CoreModel, request: OpenRequest) -> bool:
    """Whether another worker could take the request, which need not wait for that of its key."""
    if not request.is_sticky or model.limits.sticky_wait_s is None:
        return False
    return model.availability_in(request, model.pools_of(request)) in AT_ONCE


def check_sticky(model: CoreModel, request: OpenRequest, action: Answer) -> None:
    """Check that the answer says whether it came from the key's home. The home is the slot that the
    key prefers in the first pool that has not declined the request."""
    key, slot = request.arrived.key, action.worker.slot
    expected = None if key is None else Sticky.MOVED
    declined_by = {one.worker for one in action.tried if one.why is AttemptFailure.EMPTY}
    for pool, slots in model.pools_of(request) if key is not None else ():
        if pool in request.closed_pools or not slots:
            continue
        if own_order(key, slots)[0] == slot:
            expected = Sticky.HIT
        if slot in slots or declined_by.isdisjoint(slots):
            break
    if action.sticky is not expected:
        raise Violation("sticky", f"{action} says {action.sticky}, not {expected}")
