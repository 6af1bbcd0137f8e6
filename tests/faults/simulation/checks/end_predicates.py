"""Predicates for the rare situations in which requests end or workers are ejected."""

from collections.abc import Callable

from balancer.protocol.vocabulary import AttemptFailure, Reason
from balancer.router.core.actions import Answer, Ejected, Refuse
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import OpenRequest, State
from tests.faults.simulation.situations.situation_predicates import Predicate, worker_of


def causes(action: Answer | Refuse) -> int:
    return len({attempt.why for attempt in action.tried})


def refused(reason: Reason, because: Callable[[CoreModel, float, OpenRequest], bool]) -> Predicate:
    def predicate(model: CoreModel, now: float, action: Refuse) -> bool:
        request = model.open_requests.get(action.request)
        return action.reason is reason and request is not None and because(model, now, request)

    return predicate


def waits_after_death(model: CoreModel, now: float, request: OpenRequest) -> bool:
    is_queued = request.arrived.request in model.queued
    return is_queued and bool(request.failed) and request.failed[-1].why is AttemptFailure.DIED


def never_tried(model: CoreModel, now: float, request: OpenRequest) -> bool:
    return not request.attempts


def was_tried(model: CoreModel, now: float, request: OpenRequest) -> bool:
    return bool(request.attempts)


def last_in_hand(model: CoreModel, now: float, request: OpenRequest) -> bool:
    """Whether the request's latest attempt has failed in the step of this refusal."""
    return request.arrived.request in model.unplaced and bool(request.failed)


def grace_ran_out(model: CoreModel, now: float, request: OpenRequest) -> bool:
    return model.event is None and request.grace_ends_at is not None


def others_wait(model: CoreModel, now: float, request: OpenRequest) -> bool:
    return bool(model.queued)


def half_is_out(model: CoreModel, now: float, action: Ejected) -> bool:
    worker = worker_of(model, action)
    if worker is None:
        return False
    pool = model.worker_table.slots[worker.pool]
    states = [w.state for slot in pool if (w := model.worker_table.workers.get(slot)) is not None]
    return 2 * (states.count(State.EJECTED) + 1) == len(pool) > 2


def ejected_again(model: CoreModel, now: float, action: Ejected) -> bool:
    worker = worker_of(model, action)
    return worker is not None and worker.ejections > 0
