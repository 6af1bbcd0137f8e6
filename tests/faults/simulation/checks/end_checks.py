"""Checks of the actions that end a request: Answer, Refuse and Forget."""

from balancer.protocol.vocabulary import Outcome, Reason, WorkerReply
from balancer.router.core import events as ev
from balancer.router.core.actions import Answer, Forget, Refuse
from tests.faults.simulation.checks.overflow_checks import could_overflow
from tests.faults.simulation.checks.run_checks import ONE_RUN, WAIT_FOR_NO_RUN
from tests.faults.simulation.checks.session_checks import check_sticky, could_move, has_no_room
from tests.faults.simulation.records.core_model import CoreModel, arrivals_of
from tests.faults.simulation.records.failures import costs_budget
from tests.faults.simulation.records.records import (
    AT_ONCE,
    TINY_S,
    Availability,
    OpenRequest,
    State,
    Violation,
    grace_s,
)
from tests.faults.simulation.worlds.tasks import value_of

_NIL = WorkerReply(Outcome.ANSWER, 200, b"\xc0")


def check_answer(model: CoreModel, now: float, action: Answer) -> None:
    request, event = model.open_requests.get(action.request), model.event
    if request is None:
        raise Violation("P1 one answer", f"{action} of a request that is over")
    check_sticky(model, request, action)
    if request.done_by == action.worker and action.reply == _NIL:
        _check_nil(model, now, request, action)
        return
    if not isinstance(event, ev.ReplyArrived | ev.BatchReplied) or event.worker != action.worker:
        raise Violation("P2 its own answer", f"{action} because of {event}")
    reply = model.worker_table.replies.get(action.request)
    if action.reply is not reply or reply.outcome is not Outcome.ANSWER:
        raise Violation("P2 its own answer", f"{action} is not what {event} brought")
    if action.reply.value != value_of(action.request, action.worker):
        raise Violation("P2 its own answer", f"{action.request} gets {action.reply.value!r}")
    _check_attempts(request, action)


def _check_nil(model: CoreModel, now: float, request: OpenRequest, action: Answer) -> None:
    """Check the answer nil, which follows a handler that never returns a value. The request must
    first have asked all other handlers."""
    if (
        request.current_attempt is not None
        and request.current_attempt.pool not in request.declined_pools
    ):
        raise Violation("done", f"{action}, and {request.current_attempt} may have a value")
    if not _is_nobody_left(model, now, request) and not _is_unsettled(model, now):
        raise Violation(
            "done", f"{action}, and others are left to ask: {model.availability(request)}"
        )
    _check_attempts(request, action)


def _is_unsettled(model: CoreModel, now: float) -> bool:
    """Whether a worker may have become overdue in this step. No action shows that, so the core can
    know it before the model does."""
    attempts = (worker.attempt for worker in model.worker_table.all())
    late = (one for one in attempts if one is not None and not one.is_over)
    return model.event is None and any(attempt.times_out_at <= now for attempt in late)


def _check_attempts(request: OpenRequest, action: Answer | Refuse) -> None:
    if action.attempts != len(request.attempts) or action.tried != tuple(request.failed)[-20:]:
        raise Violation("P5 list of attempts", f"{action}, but it is {request.failed}")


def check_refuse(model: CoreModel, now: float, action: Refuse) -> None:
    if action.request == model.unreadable:
        if action.reason is not Reason.MALFORMED or action.attempts or action.may_have_run:
            raise Violation("P5 honest", f"{action} of what cannot be read")
        return
    request = model.open_requests.get(action.request)
    if request is None:
        raise Violation("P1 one answer", f"{action} of a request that is over")
    if request.current_attempt is not None:
        raise Violation("P5 list of attempts", f"{action} leaves out {request.current_attempt}")
    if request.awaits_end_of is not None and action.reason not in WAIT_FOR_NO_RUN:
        raise Violation(ONE_RUN, f"{action} before the end of {request.awaits_end_of}")
    _check_attempts(request, action)
    if action.may_have_run != (request.may_have_run or action.reason is Reason.DUPLICATE):
        raise Violation("P5 honest", f"{action}, but may_have_run is {request.may_have_run}")
    if action.retry_after_s is not None and not 0 <= action.retry_after_s < 1_000_000:
        raise Violation("P5 honest", f"{action}: retry_after_s makes no sense")
    if action.reason is Reason.QUEUE_FULL and action.is_overload:
        return  # see ``overload_checks``
    if not _is_honest(model, now, request, action.reason):
        raise Violation(
            "P5 honest", f"{action} is not true: {request}, {model.availability(request)}"
        )


def _is_honest(model: CoreModel, now: float, request: OpenRequest, reason: Reason) -> bool:
    """Whether the reason for the refusal is true at this moment."""
    limits, arrived = model.limits, request.arrived
    is_new = any(arrived is one for one in arrivals_of(model.event))
    match reason:
        case Reason.TOO_LARGE:
            return is_new and arrived.size_bytes > limits.max_body_bytes
        case Reason.CLIENT_LIMIT:
            return is_new and model.of_client[arrived.client] > limits.client_limit
        case Reason.DUPLICATE:
            return is_new and request.arrived.request in model.known_names
        case Reason.QUEUE_FULL:
            return _is_queue_full(model, request)
        case Reason.DRAINING:
            is_over = model.event is None and now >= model.drain_ends_at
            return model.is_draining and (is_new or is_over)
        case Reason.DEADLINE:
            free = (State.IDLE, State.EJECTED)
            is_startable = any(w.state in free for w in model.worker_table.workers.values())
            early_s = limits.try_start_min_s if is_startable else 0.0
            return now > request.deadline - early_s - TINY_S
        case Reason.QUEUE_TIMEOUT:
            ends_at = request.patience_ends_at
            return not request.attempts and ends_at is not None and now >= ends_at - TINY_S
        case Reason.POISONED if not model.restarts:
            return request.is_poison and not _is_nobody_left(model, now, request)
        case Reason.POISONED | Reason.RETRY_BUDGET if request.fates:
            return reason in request.fates
        case Reason.POISONED:
            return request.is_poison and model.availability(request) is not Availability.NOBODY
        case Reason.RETRY_BUDGET:
            return _is_budget_spent(model, now, request)
        case Reason.EXHAUSTED:
            is_done = request.done_by is not None
            is_over = _is_nobody_left(model, now, request) or _ends_at_reconnect(model, request)
            return bool(request.attempts) and not is_done and is_over
        case Reason.NO_WORKERS:
            is_known = model.has_route(request)
            return not request.attempts and is_known and _is_nobody_left(model, now, request)
        case Reason.NO_ROUTE:
            return is_new and not model.has_route(request)
        case Reason.MALFORMED:
            return False


def _is_queue_full(model: CoreModel, request: OpenRequest) -> bool:
    if model.availability(request) in AT_ONCE or request.arrived.request in model.queued:
        return False
    if could_move(model, request) or could_overflow(model, request):
        return False
    return has_no_room(model, request)


def _is_budget_spent(model: CoreModel, now: float, request: OpenRequest) -> bool:
    if not request.failed or not costs_budget(request):
        return False
    if model.availability(request) is Availability.NOBODY:
        return False
    retries, allowed = model.retries, model.retries_allowed(now)
    # The model has already charged a retry for the failure of this very request.
    spent = retries.within_window(retries.again, now)
    return spent + retries.within_window(retries.unused, now) > allowed


def _ends_at_reconnect(model: CoreModel, request: OpenRequest) -> bool:
    """Return True if a request in a cluster without restarts got its last strike because its worker
    connected anew. The core handles the loss first, when the slot is empty. The model already has
    the new connection."""
    event = model.event
    if model.restarts or not request.is_poison or not isinstance(event, ev.WorkerConnected):
        return False
    was_its_worker = any(one.worker == event.worker.slot for one in request.failed)
    return was_its_worker and model.availability(request) is Availability.ALIVE


def _is_nobody_left(model: CoreModel, now: float, request: OpenRequest) -> bool:
    availability = model.availability(request)
    if availability is Availability.NOBODY:
        return True
    if request.is_poison and not model.restarts:  # then no worker starts in an empty slot
        return availability in (Availability.DOWN, Availability.STARTING)
    if availability is not Availability.DOWN:
        return False
    # In the step in which the last worker goes down, ``grace_ends_at`` is not set yet. A grace of 0
    # ends in that same step.
    ends_at = (
        request.grace_ends_at if request.grace_ends_at is not None else now + grace_s(model.limits)
    )
    return now >= ends_at - TINY_S


def check_forget(model: CoreModel, now: float, action: Forget) -> None:
    request, event = model.open_requests.get(action.request), model.event
    if request is None:
        raise Violation("P1 one answer", f"{action} of a request that is over")
    if not isinstance(event, ev.ClientGone) or event.client != request.arrived.client:
        raise Violation("P1 one answer", f"{action} because of {event}")
