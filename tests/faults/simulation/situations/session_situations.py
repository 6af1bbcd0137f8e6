"""Rare situations of requests with a key, which prefer one worker."""

from balancer.protocol.vocabulary import Sticky
from balancer.router.core.actions import Answer, Forward
from tests.faults.simulation.checks.session_checks import has_no_room
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import OpenRequest
from tests.faults.simulation.records.sessions import open_slots
from tests.faults.simulation.situations.situation_predicates import Predicate


def has_waited(model: CoreModel, now: float, action: Forward) -> bool:
    request = model.open_requests[action.request]
    return request.sticky_until is not None and now < request.sticky_until


def moves_after(model: CoreModel, now: float, action: Forward) -> bool:
    """Whether the request goes to another worker, because its wait for its key's worker is over."""
    return model.event is None and _moves(model, model.open_requests[action.request], action)


def moves_for_room(model: CoreModel, now: float, action: Forward) -> bool:
    request = model.open_requests[action.request]
    is_moved = model.event is not None and _moves(model, request, action)
    return is_moved and has_no_room(model, request)


def _moves(model: CoreModel, request: OpenRequest, action: Forward) -> bool:
    pool = model.worker_table.workers[action.worker.slot].pool
    return action.worker.slot not in open_slots(model, request, model.worker_table.slots[pool])


def passes_one_that_keeps(model: CoreModel, now: float, action: Forward) -> bool:
    """Whether an earlier request still waits for the worker of its key."""
    earlier = (
        request for request_id, request in model.queued.items() if request_id < action.request
    )
    return any(request.sticky_until is not None for request in earlier)


SESSIONS: dict[type, dict[str, Predicate]] = {
    Forward: {
        "a request had waited for the worker of its key": has_waited,
        "a request had waited for the worker of its key in vain": moves_after,
        "a request moved to another worker as the queue was full": moves_for_room,
        "a request passed one that waited for the worker of its key": passes_one_that_keeps,
    },
    Answer: {
        "the home of a key answered": lambda _, __, action: action.sticky is Sticky.HIT,
        "another worker than the home of a key answered": lambda _, __, action: (
            action.sticky is Sticky.MOVED
        ),
    },
}
