"""Rare situations of workers that take long or return nothing. Each predicate is called before the
model notes the event or action."""

from balancer.core import events as ev
from balancer.core.actions import Answer, Forward, Kill, Refuse, Replace
from balancer.core.vocabulary import Outcome, Reason
from tests.faults.simulation.checks.end_predicates import refused
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.overtime import replace_at
from tests.faults.simulation.records.records import OpenRequest
from tests.faults.simulation.situations.situation_predicates import Predicate, attempt_of


def awaited_late(model: CoreModel, item: ev.ReplyArrived | ev.WorkerLost) -> OpenRequest | None:
    """Return a request that still waits for this worker's overdue attempt, if there is one."""
    attempt = attempt_of(model, item)
    requests = model.awaited(attempt) if attempt is not None and attempt.is_over else []
    return requests[0] if requests else None


def is_awaited_late(model: CoreModel, now: float, event: ev.WorkerLost) -> bool:
    return awaited_late(model, event) is not None


def comes_late(outcome: Outcome, *, is_tried: bool) -> Predicate:
    """Return a predicate for a late reply with this outcome. ``is_tried`` says whether another
    worker has the request by then."""

    def predicate(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
        request = awaited_late(model, event)
        is_such = request is not None and (request.current_attempt is not None) is is_tried
        return is_such and event.reply.outcome is outcome

    return predicate


def had_gone_on(model: CoreModel, now: float, action: Kill) -> bool:
    attempt = attempt_of(model, action)
    return attempt is not None and attempt.is_replaced


def had_more_time(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    """Whether a late reply that no client waits for comes from a worker that would have been
    killed, had its pool not remembered a long job."""
    attempt = attempt_of(model, event)
    if attempt is None or not attempt.is_over or model.awaited(attempt):
        return False
    return now > replace_at(attempt, 0.0, is_awaited=False)


def dies_last(model: CoreModel, now: float, request: OpenRequest) -> bool:
    return request.arrived.request in model.queued


def runs_in_next_pool(model: CoreModel, now: float, action: Forward) -> bool:
    request = model.open_requests[action.request]
    return request.arrived.once and request.may_have_run


def others_declined(model: CoreModel, now: float, action: Answer) -> bool:
    request = model.open_requests[action.request]
    return request.done_by == action.worker and request.attempts[-1].worker != action.worker


OVERTIME: dict[type, dict[str, Predicate]] = {
    ev.ReplyArrived: {
        "the first run ended before the second": comes_late(Outcome.ANSWER, is_tried=True),
        "the only run ended late and well": comes_late(Outcome.ANSWER, is_tried=False),
        "an overdue worker declined its request": comes_late(Outcome.EMPTY, is_tried=False),
        "a run that nobody waited for had the time of a longer job": had_more_time,
        "work was done late": comes_late(Outcome.DONE, is_tried=False),
        "work was done while another copy did it again": comes_late(Outcome.DONE, is_tried=True),
    },
    ev.WorkerLost: {"a worker died whose late answer was waited for": is_awaited_late},
    Forward: {
        "a request had a second run beside the first": lambda model, _, action: bool(
            model.open_requests[action.request].overdue
        ),
        "an attempt had more time than usual": lambda model, now, action: (
            action.expires_at
            > now
            + (
                model.open_requests[action.request].arrived.try_timeout_s
                or model.limits.try_timeout_s
            )
        ),
        "another handler was asked after work that was done": lambda model, _, action: (
            model.open_requests[action.request].done_by is not None
        ),
        "a once request ran in a second pool": runs_in_next_pool,
    },
    Replace: {
        "the slot of an overdue worker was wanted back": lambda *_: True,
    },
    Kill: {
        "a worker was killed that had gone on beside its slot": had_gone_on,
    },
    Answer: {"work was done and the others declined": others_declined},
    Refuse: {"a late death was the last strike": refused(Reason.POISONED, dies_last)},
}
