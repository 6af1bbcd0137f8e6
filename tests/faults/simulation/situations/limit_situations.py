"""Rare situations of workers that take long or return nothing. Each predicate is called before the
model notes the event or action."""

from collections.abc import Callable

from balancer.protocol.vocabulary import Outcome, Reason
from balancer.router.core import events as ev
from balancer.router.core.actions import Answer, Forget, Forward, Kill, Refuse
from tests.faults.simulation.checks.end_predicates import refused
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import OpenRequest
from tests.faults.simulation.records.time_limits import own_limit_s
from tests.faults.simulation.situations.situation_predicates import Predicate, held_request, is_late


def of_request(is_such: Callable[[CoreModel, float, OpenRequest], object]) -> Predicate:
    return lambda model, now, action: bool(is_such(model, now, model.open_requests[action.request]))


def awaits_end(model: CoreModel, now: float, request: OpenRequest) -> bool:
    return request.awaits_end_of is not None


def was_doomed(model: CoreModel, now: float, request: OpenRequest) -> bool:
    return bool(request.fates) and None not in request.fates


def is_done_late(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    is_open = held_request(model, event) is not None
    return is_open and is_late(model, event) and event.reply.outcome is Outcome.DONE


def is_unconfirmed_kill(model: CoreModel, now: float, event: ev.WorkerLost) -> bool:
    waiting = [one for one in model.open_requests.values() if one.awaits_end_of == event.worker]
    return event.is_silent and any(one.arrived.exclusive for one in waiting)


def has_named_time(model: CoreModel, now: float, action: Forward) -> bool:
    own_s = own_limit_s(model.open_requests[action.request], model.limits)
    return own_s is None and action.expires_at > now + model.limits.try_timeout_s


def may_not_shorten(model: CoreModel, now: float, request: OpenRequest) -> bool:
    return bool(request.arrived.try_timeout_s) and own_limit_s(request, model.limits) is None


def runs_in_next_pool(model: CoreModel, now: float, action: Forward) -> bool:
    request = model.open_requests[action.request]
    return request.arrived.once and request.may_have_run


def others_declined(model: CoreModel, now: float, action: Answer) -> bool:
    request = model.open_requests[action.request]
    return request.done_by == action.worker and request.attempts[-1].worker != action.worker


LIMITS: dict[type, dict[str, Predicate]] = {
    ev.ReplyArrived: {"work was done late": is_done_late},
    ev.WorkerLost: {"the kill of an exclusive request was not confirmed": is_unconfirmed_kill},
    Forward: {
        "a request went on after its worker was killed": of_request(
            lambda _, __, request: request.fates
        ),
        "a timeout extended the default limit": has_named_time,
        "a proxy could not shorten the limit": of_request(may_not_shorten),
        "a request got the time for failovers": of_request(
            lambda model, _, request: (
                request.arrived.timeout_s is None and model.limits.has_default_deadline
            )
        ),
        "another handler was asked after work that was done": of_request(
            lambda _, __, request: request.done_by
        ),
        "a once request ran in a second pool": runs_in_next_pool,
    },
    Kill: {
        "a killed run unwound": lambda _, __, action: action.may_unwind,
        "a killed batch unwound": lambda _, __, action: (
            action.may_unwind and len(action.requests) > 1
        ),
    },
    Answer: {"work was done and the others declined": others_declined},
    Forget: {"a client went while a killed run was awaited": of_request(awaits_end)},
    Refuse: {
        "a deadline passed while a killed run was awaited": refused(Reason.DEADLINE, awaits_end),
        "a killed run was the last strike": refused(Reason.POISONED, was_doomed),
        "a killed run found the retry budget spent": refused(Reason.RETRY_BUDGET, was_doomed),
    },
}
