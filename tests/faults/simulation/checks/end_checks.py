"""Checks of how requests end: Answer, Refuse and Forget."""

from balancer.core import events as ev
from balancer.core.events import Outcome, Reason, WorkerReply
from tests.faults.simulation.checks.overflow_checks import could_overflow
from tests.faults.simulation.checks.session_checks import check_sticky, could_move, has_no_room
from tests.faults.simulation.records.failures import costs_budget
from tests.faults.simulation.records.ledger import Ledger, arrivals_of
from tests.faults.simulation.records.records import (
    AT_ONCE,
    TINY_S,
    Case,
    Prospect,
    State,
    Violation,
    grace_s,
)
from tests.faults.simulation.worlds.tasks import value_of

_NIL = WorkerReply(Outcome.ANSWER, 200, b"\xc0")


def check_answer(ledger: Ledger, now: float, action: ev.Answer) -> None:
    case, event = ledger.cases.get(action.request), ledger.event
    if case is None:
        raise Violation("P1 one answer", f"{action} of a request that is over")
    check_sticky(ledger, case, action)
    if case.done_by == action.worker and action.reply == _NIL:
        _check_nil(ledger, now, case, action)
        return
    if not isinstance(event, ev.ReplyArrived | ev.BatchReplied) or event.worker != action.worker:
        raise Violation("P2 its own answer", f"{action} because of {event}")
    reply = ledger.roster.replies.get(action.request)
    if action.reply is not reply or reply.outcome is not Outcome.ANSWER:
        raise Violation("P2 its own answer", f"{action} is not what {event} brought")
    if action.reply.value != value_of(action.request, action.worker):
        raise Violation("P2 its own answer", f"{action.request} gets {action.reply.value!r}")
    _check_tries(case, action)


def _check_nil(ledger: Ledger, now: float, case: Case, action: ev.Answer) -> None:
    """The work is done and has no value: other handlers are asked first, if there are any."""
    if case.holder is not None and case.holder.pool not in case.declined_pools:
        raise Violation("done", f"{action}, and {case.holder} may have a value")
    if not _is_nobody_left(ledger, now, case) and not _is_unsettled(ledger, now):
        raise Violation("done", f"{action}, and others are left to ask: {ledger.prospect(case)}")
    _check_tries(case, action)


def _is_unsettled(ledger: Ledger, now: float) -> bool:
    """Whether somebody may be overdue by now: the balancer knows, and no action tells of it."""
    tries = (worker.attempt for worker in ledger.roster.all())
    late = (one for one in tries if one is not None and not one.is_over)
    return ledger.event is None and any(attempt.times_out_at <= now for attempt in late)


def _check_tries(case: Case, action: ev.Answer | ev.Refuse) -> None:
    if action.attempts != len(case.attempts) or action.tried != tuple(case.failed):
        raise Violation("P5 list of tries", f"{action}, but it is {case.failed}")


def check_refuse(ledger: Ledger, now: float, action: ev.Refuse) -> None:
    if action.request == ledger.unreadable:
        if action.reason is not Reason.MALFORMED or action.attempts or action.may_have_run:
            raise Violation("P5 honest", f"{action} of what cannot be read")
        return
    case = ledger.cases.get(action.request)
    if case is None:
        raise Violation("P1 one answer", f"{action} of a request that is over")
    if case.holder is not None:
        raise Violation("P5 list of tries", f"{action} leaves out {case.holder}")
    _check_tries(case, action)
    if action.may_have_run != (case.may_have_run or action.reason is Reason.DUPLICATE):
        raise Violation("P5 honest", f"{action}, but may_have_run is {case.may_have_run}")
    if action.retry_after_s is not None and not 0 <= action.retry_after_s < 1_000_000:
        raise Violation("P5 honest", f"{action}: retry_after_s makes no sense")
    if action.reason is Reason.QUEUE_FULL and action.detail:
        return  # see ``overload_checks``
    if not _is_honest(ledger, now, case, action.reason):
        raise Violation("P5 honest", f"{action} is not true: {case}, {ledger.prospect(case)}")


def _is_honest(ledger: Ledger, now: float, case: Case, reason: Reason) -> bool:
    """Whether that is why the request cannot be answered, at this moment."""
    limits, arrived = ledger.limits, case.arrived
    is_new = any(arrived is one for one in arrivals_of(ledger.event))
    match reason:
        case Reason.TOO_LARGE:
            return is_new and arrived.size_bytes > limits.max_body_bytes
        case Reason.CLIENT_LIMIT:
            return is_new and ledger.of_client[arrived.client] > limits.client_limit
        case Reason.DUPLICATE:
            return is_new and case.arrived.request in ledger.known_names
        case Reason.QUEUE_FULL:
            return _is_queue_full(ledger, case)
        case Reason.DRAINING:
            is_over = ledger.event is None and now >= ledger.drain_ends_at
            return ledger.is_draining and (is_new or is_over)
        case Reason.DEADLINE:
            free = (State.IDLE, State.EJECTED)
            is_startable = any(w.state in free for w in ledger.roster.workers.values())
            early_s = limits.try_start_min_s if is_startable else 0.0
            return now > case.deadline - early_s - TINY_S
        case Reason.QUEUE_TIMEOUT:
            ends_at = case.patience_ends_at
            return not case.attempts and ends_at is not None and now >= ends_at - TINY_S
        case Reason.POISONED:
            is_hopeless = ledger.prospect(case) is Prospect.NOBODY
            is_late = case.arrived.request in ledger.queued  # a worker that was overdue has died
            return case.is_poison and (is_late or not is_hopeless)
        case Reason.RETRY_BUDGET:
            return _is_budget_spent(ledger, now, case)
        case Reason.EXHAUSTED:
            is_done = case.done_by is not None
            return bool(case.attempts) and not is_done and _is_nobody_left(ledger, now, case)
        case Reason.NO_WORKERS:
            is_known = ledger.has_route(case)
            return not case.attempts and is_known and _is_nobody_left(ledger, now, case)
        case Reason.NO_ROUTE:
            return is_new and not ledger.has_route(case)
        case Reason.MALFORMED:
            return False


def _is_queue_full(ledger: Ledger, case: Case) -> bool:
    if case.is_suspect and not case.overdue and case.arrived.request not in ledger.queued:
        return has_no_room(ledger, case)
    if case.overdue or ledger.prospect(case) in AT_ONCE or case.arrived.request in ledger.queued:
        return False
    if could_move(ledger, case) or could_overflow(ledger, case):
        return False
    return has_no_room(ledger, case)


def _is_budget_spent(ledger: Ledger, now: float, case: Case) -> bool:
    if not case.failed or not costs_budget(case):
        return False
    if ledger.prospect(case) is Prospect.NOBODY:
        return False
    retries, allowed = ledger.retries, ledger.retries_allowed(now)
    # The failed try of this very request is counted already, as if it were followed by another.
    spent = retries.within_window(retries.again, now)
    return spent + retries.within_window(retries.unused, now) > allowed


def _is_nobody_left(ledger: Ledger, now: float, case: Case) -> bool:
    prospect = ledger.prospect(case)
    if prospect is Prospect.NOBODY:
        return True
    if prospect is not Prospect.DOWN:
        return False
    # In the very step in which the last one went, there is no grace if it is 0.
    ends_at = case.grace_ends_at if case.grace_ends_at is not None else now + grace_s(ledger.limits)
    return now >= ends_at - TINY_S


def check_forget(ledger: Ledger, now: float, action: ev.Forget) -> None:
    case, event = ledger.cases.get(action.request), ledger.event
    if case is None:
        raise Violation("P1 one answer", f"{action} of a request that is over")
    if not isinstance(event, ev.ClientGone) or event.client != case.arrived.client:
        raise Violation("P1 one answer", f"{action} because of {event}")
