"""Checks of what the balancer does with workers: Forward, AttemptFailed, ReplyDropped."""

from collections.abc import Collection

from balancer.core import events as ev
from balancer.core.events import AttemptFailure, Outcome, RequestId
from tests.faults.simulation.checks.order_checks import (
    check_last_resort,
    check_sweep,
    check_turn,
    check_way,
)
from tests.faults.simulation.checks.overflow_checks import (
    check_has_grown,
    check_overflow,
    is_overflow,
)
from tests.faults.simulation.checks.session_checks import check_keeper
from tests.faults.simulation.records.ledger import Ledger
from tests.faults.simulation.records.overtime import last_of, own_timeout_s
from tests.faults.simulation.records.records import TINY_S, Attempt, Case, State, Violation, Worker

_MAY_GET_A_TRY = {State.IDLE, State.EJECTED}


def check_forward(
    ledger: Ledger,
    now: float,
    action: ev.Forward,
    earlier: Collection[RequestId] = (),
    batch: Collection[RequestId] = (),
) -> None:
    """With the requests of its batch and those before it there, if it is in one."""
    case = ledger.cases.get(action.request)
    if case is None:
        raise Violation("P1 one answer", f"{action.request} is over and goes to {action.worker}")
    if case.holder is not None:
        raise Violation("P4 failover", f"{action.request} is still held by {case.holder.worker}")
    worker = ledger.roster.workers.get(action.worker.slot)
    if worker is None or worker.id != action.worker or worker.state not in _MAY_GET_A_TRY:
        raise Violation("P3 one at a time", f"{action.worker} gets a try and is {worker}")
    if case.awaits_overdue:
        raise Violation("overtime", f"{action}, and {case.overdue} are busy with it")
    check_untried(ledger, case, worker)
    check_times(ledger, now, case, worker, action, batch)
    check_keeper(ledger, now, case, worker)
    has_overflowed = is_overflow(ledger, now, case, worker)
    if not has_overflowed:
        check_sweep(ledger, now, case, worker)
    elif ledger.event is not None:
        check_has_grown(ledger, case)
    if worker.state is State.EJECTED and worker.ejected_until > now:
        check_last_resort(ledger, now, case, worker)
    # In the midst of passing dates nobody can tell from outside which of them are behind us.
    if action.request in ledger.queued and ledger.event is not None:
        if has_overflowed:
            check_overflow(ledger, now, case, worker)
        else:
            check_turn(ledger, now, case, worker, earlier)
    elif case.is_suspect and ledger.event is not None:
        check_way(ledger, case, worker)
    if action.request in ledger.queued:
        # Who must go alone passes by those that wait for company, and may take no turn by that.
        passes_by = case.must_go_alone and ledger.limits.batch_wait_s > 0
        ledger.turns.note_served(case, worker.pool, is_turn=not (passes_by or case.is_suspect))
    is_usual = worker.state is State.IDLE and isinstance(
        ledger.event, ev.ReplyArrived | ev.BatchReplied
    )
    if action.request in ledger.queued:
        ledger.turns.note_waited(case, worker.pool, is_turn=not earlier, is_usual=is_usual)
    ledger.turns.tries += 1


def check_untried(ledger: Ledger, case: Case, worker: Worker) -> None:
    request = case.arrived.request
    if case.arrived.exclusive:
        _check_runs_nowhere(ledger, case)
    if any(attempt.worker == worker.id for attempt in case.attempts):
        raise Violation("P4 untried", f"{request} goes to {worker.id} once more")
    if worker.id.slot in case.excluded_slots or worker.pool in case.declined_pools:
        raise Violation("P4 untried", f"{request} goes to {worker.id}, which would do the same")
    if case.is_final:
        raise Violation("P6 once", f"{request} may have run and goes to {worker.id}")
    if case.is_poison:
        raise Violation("P7 poison", f"{request} has {case.strikes} strikes already")


def _check_runs_nowhere(ledger: Ledger, case: Case) -> None:
    for worker in ledger.roster.all():
        if worker.attempt in case.attempts:
            raise Violation("exclusive", f"{worker.id} still runs {case.arrived.request}")


def check_times(
    ledger: Ledger,
    now: float,
    case: Case,
    worker: Worker,
    action: ev.Forward,
    batch: Collection[RequestId] = (),
) -> None:
    if action.attempt != len(case.attempts) + 1:
        raise Violation("P4 failover", f"try {len(case.attempts) + 1} is called {action.attempt}")
    remaining_s = case.deadline - now
    if remaining_s < ledger.limits.try_start_min_s - TINY_S:
        raise Violation("P1 deadline", f"a try starts with {remaining_s} s left")
    last = last_of([case, *filter(None, map(ledger.cases.get, batch))])
    expires_at = min(case.deadline, ledger.times_out_at(last, worker.pool, now))
    if worker.is_ours and not (
        ledger.limits.overtime and own_timeout_s(case, ledger.limits) is None
    ):
        remaining_s = expires_at - now
    if abs(action.remaining_s - remaining_s) > TINY_S:
        raise Violation("P1 deadline", f"{action.remaining_s} s are left by the action")
    if abs(action.expires_at - expires_at) > TINY_S:
        raise Violation("P1 deadline", f"a try expires at {action.expires_at}, not {expires_at}")


def check_try_failed(ledger: Ledger, now: float, action: ev.AttemptFailed) -> None:
    case = ledger.cases.get(action.request)
    attempt = case.try_of(action.worker) if case is not None else None
    if case is None or attempt is None:
        raise Violation("P4 failover", f"{action} ends a try that is not the current one")
    if action.attempt != len(case.attempts):
        raise Violation("P4 failover", f"try {len(case.attempts)} is called {action.attempt}")
    if abs(action.took_s - (now - attempt.started_at)) > TINY_S:
        raise Violation("P5 list of tries", f"{action} began at {attempt.started_at}")
    if not _is_true(ledger, now, case, attempt, action):
        raise Violation("P5 list of tries", f"{action} because of {ledger.event}")
    if action.is_overdue != _may_still_answer(ledger, now, attempt, action):
        raise Violation("overtime", f"{action} of {case}")
    if action.has_other_attempt != (case.beside is not None):
        raise Violation("hedge", f"{action} of {case}")
    if attempt is ledger.roster.released:
        _check_batch_order(ledger, action)


def _may_still_answer(
    ledger: Ledger, now: float, attempt: Attempt, action: ev.AttemptFailed
) -> bool:
    """Whether the worker goes on for a client that waits."""
    if ledger.is_draining and now >= ledger.drain_ends_at:
        return action.is_overdue  # which of the dates came first cannot be told
    is_over = action.why is AttemptFailure.TIMEOUT and now >= attempt.times_out_at
    return is_over and attempt.may_run_over and now < ledger.cases[action.request].deadline


def _check_batch_order(ledger: Ledger, action: ev.AttemptFailed) -> None:
    """The tries of a batch that is over end in its order: nobody before this one waits for it."""
    released = ledger.roster.released
    for request in released.requests if released is not None else ():
        if request == action.request:
            return
        case = ledger.cases.get(request)
        if case is not None and case.holder is released:
            raise Violation("turn", f"{action}, and {request} was before it in the batch")


def _is_true(
    ledger: Ledger, now: float, case: Case, attempt: Attempt, action: ev.AttemptFailed
) -> bool:
    """Whether the try ended for the reason that is given."""
    event = ledger.event
    if action.why is AttemptFailure.TIMEOUT:
        # Its time may also be cut short by the end of the request: the refusal follows then.
        is_cut = now >= case.deadline or (ledger.is_draining and now >= ledger.drain_ends_at)
        return event is None and (is_cut or now >= attempt.times_out_at)
    if attempt is not ledger.roster.released:
        return False
    match event:
        case ev.WorkerConnected() | ev.SlotRemoved():
            return action.why is AttemptFailure.DIED
        case ev.WorkerLost(undelivered=undelivered):
            return action.why is (
                AttemptFailure.UNDELIVERED if undelivered else AttemptFailure.DIED
            )
        case ev.ReplyArrived() | ev.BatchReplied():
            return action.why is _WHY.get(ledger.roster.replies[action.request].outcome)
    return False


_WHY = {
    Outcome.EMPTY: AttemptFailure.EMPTY,
    Outcome.NOTHING: AttemptFailure.EMPTY,
    Outcome.DONE: AttemptFailure.EMPTY,
    Outcome.GARBLED: AttemptFailure.GARBLED,
    Outcome.EXPIRED: AttemptFailure.UNDELIVERED,
}


def check_released(ledger: Ledger, now: float, action: ev.Released) -> None:
    if action.worker not in ledger.roster.to_release:
        raise Violation("retired", f"{action} because of {ledger.event}")


def check_ejected(ledger: Ledger, now: float, action: ev.Ejected) -> None:
    if action.after_errors:
        return  # see ``failing_worker_checks``
    duration_s = ledger.roster.to_eject.get(action.worker)
    if duration_s is None or abs(action.duration_s - duration_s) > TINY_S:
        raise Violation("ejection", f"{action} because of {ledger.event}, not for {duration_s} s")


def check_readmitted(ledger: Ledger, now: float, action: ev.Readmitted) -> None:
    worker = ledger.roster.find(action.worker)
    is_early = worker is not None and worker.ejected_until > now
    is_pause = action.after_errors and worker is not None and not worker.bad_attempts
    if worker is None or worker.state is not State.EJECTED or (is_early and not is_pause):
        raise Violation("ejection", f"{action}, but it was not to be")


def check_reply_dropped(ledger: Ledger, now: float, action: ev.ReplyDropped) -> None:
    released, reply = ledger.roster.released, ledger.roster.replies.get(action.request)
    if reply is None or released is None or released.worker != action.worker:
        raise Violation("P2 its own answer", f"{action} because of {ledger.event}")
    case = ledger.cases.get(action.request)
    is_awaited = case is not None and released in (case.holder, case.beside)
    if is_awaited or (case is not None and reply.outcome is Outcome.ANSWER):
        raise Violation("P1 one answer", f"{action}, and the request still waits for it")
