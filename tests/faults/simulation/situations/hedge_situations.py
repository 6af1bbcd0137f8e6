"""Rare situations of requests that two workers have at the same time."""

from balancer.protocol.default_limits import HEDGE_P95
from balancer.protocol.vocabulary import Outcome
from balancer.router.core import events as ev
from balancer.router.core.actions import AttemptFailed, Hedge
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import OpenRequest
from tests.faults.simulation.situations.situation_predicates import Predicate, held_request


def is_hedged(request: OpenRequest | None) -> bool:
    return request is not None and request.hedge is not None


def answers(*, is_second: bool) -> Predicate:
    """Return a predicate for an answer from the first or the second worker of a hedged request."""

    def predicate(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
        request = held_request(model, event)
        if request is None or request.hedge is None or event.reply.outcome is not Outcome.ANSWER:
            return False
        return (request.hedge.worker == event.worker) is is_second

    return predicate


def fails(*, is_second: bool) -> Predicate:
    def predicate(model: CoreModel, now: float, action: AttemptFailed) -> bool:
        beside = model.open_requests[action.request].hedge
        return beside is not None and (beside.worker == action.worker) is is_second

    return predicate


HEDGES: dict[type, dict[str, Predicate]] = {
    Hedge: {
        "a slow request got a second worker": lambda _, __, ___: True,
        "a request was slow in comparison with others": lambda model, _, __: (
            model.limits.hedge_after == HEDGE_P95
        ),
        "a request that others had declined got a second worker": lambda model, _, action: (
            len(model.open_requests[action.forward.request].attempts) > 1
        ),
    },
    ev.ReplyArrived: {
        "the first of two workers answered": answers(is_second=False),
        "the second of two workers answered": answers(is_second=True),
    },
    AttemptFailed: {
        "the first of two workers failed and the second went on": fails(is_second=False),
        "the second of two workers failed and the first went on": fails(is_second=True),
    },
    ev.ClientGone: {
        "a client went while two workers had its request": lambda model, _, event: any(
            is_hedged(request) and request.arrived.client == event.client
            for request in model.open_requests.values()
        ),
    },
}
