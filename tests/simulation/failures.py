"""What a failed try means for its request, and for the suspects that wait."""

from typing import TYPE_CHECKING

from balancer.core import events as ev
from balancer.core.events import FailedTry, Why
from tests.simulation.records import Attempt, Case, grace_s

if TYPE_CHECKING:
    from tests.simulation.ledger import Ledger


def costs_budget(case: Case) -> bool:
    """Whether a try after the latest failed one is on the budget: a first death is free, and
    whatever befell a request in company."""
    if case.was_in_company:
        return False
    why = case.failed[-1].why
    return why is Why.TIMEOUT or (why is Why.DIED and case.strikes > 1)


def is_host_lost(event: ev.Event | None) -> bool:
    return isinstance(event, ev.WorkerLost) and event.is_silent


def note_try_failed(ledger: "Ledger", now: float, action: ev.TryFailed) -> None:
    case, why = ledger.cases[action.request], action.why
    attempt = case.try_of(action.worker)
    assert attempt is not None
    case.end_try(attempt)
    slot = action.worker.slot
    case.failed = [one for one in case.failed if (one.worker, one.why) != (slot, Why.HEDGED)]
    case.failed.append(FailedTry(slot, why, action.took_s))
    if action.is_overdue:
        case.overdue.append(attempt)
    _note_harm(ledger, case, attempt, action)
    if why is Why.EMPTY and ledger.limits.on_empty_next_pool:
        case.declined_pools |= {attempt.pool}
    is_granted = False
    if case.holder is None:
        ledger.unplaced[action.request] = case
        is_granted = _is_granted(ledger, now, case)
    if case.is_suspect:
        _note_suspect(ledger, now, case, attempt, why)
        is_patient = is_granted and case.last_chance_at > now
        case.gives_way_until = case.last_chance_at if is_patient else None
    worker = ledger.roster.find(action.worker)
    if why is Why.TIMEOUT and attempt.times_out_at <= now and worker is not None:
        ledger.roster.be_overdue(worker, attempt, now)


def _note_harm(ledger: "Ledger", case: Case, attempt: Attempt, action: ev.TryFailed) -> None:
    """What the request is blamed for, and what it may have done."""
    why, is_alone = action.why, not attempt.is_batch and not is_host_lost(ledger.event)
    case.was_in_company = not is_alone
    if is_alone and why in (Why.TIMEOUT, Why.DIED):
        case.strikes += not action.is_overdue
        case.has_hung = case.has_hung or why is Why.TIMEOUT
    case.is_poison = case.strikes >= ledger.limits.strikes
    if why in (Why.TIMEOUT, Why.DIED, Why.GARBLED):
        case.may_have_run = True
        if attempt.pool not in case.declined_pools:  # else it was a copy of what is done
            case.done_by = None
        is_cut_off = case.arrived.exclusive and is_host_lost(ledger.event)
        case.is_final = case.arrived.once or is_cut_off
    if is_alone and why is Why.TIMEOUT:
        case.excluded_slots |= {action.worker.slot}
    if is_alone and why is Why.DIED:
        case.killed_at = attempt.started_at + action.took_s


def _is_granted(ledger: "Ledger", now: float, case: Case) -> bool:
    """Whether another worker may get the request now. If the budget does not allow that, those that
    are overdue with it are waited for."""
    case.has_cost = case.is_unsure = False
    if case.awaits_overdue:
        return False
    if not costs_budget(case):
        return True
    retries, allowed = ledger.retries, ledger.retries_allowed(now)
    spent = retries.within_window(retries.again, now)
    if case.overdue and spent + 1 > allowed:
        case.runs_max = len(case.overdue)
        return False
    if case.overdue and spent + retries.within_window(retries.unused, now) + 1 > allowed:
        case.is_unsure = True
        retries.unused[int(now)] += 1
        return False
    case.has_cost = True
    retries.again[int(now)] += 1
    return True


def _note_suspect(ledger: "Ledger", now: float, case: Case, attempt: Attempt, why: Why) -> None:
    """One more worker is away because of a suspect: the patience of all of them begins anew."""
    _begin_patience(ledger, case, now)
    # Cut short by the end of its own time, it says nothing of its worker.
    is_cut = attempt.times_out_at >= case.deadline
    for other in ledger.queued.values():
        if other.gives_way_until is not None and not (is_cut and why is Why.TIMEOUT):
            _begin_patience(ledger, other, now)


def renew_patience(ledger: "Ledger", case: Case, now: float) -> None:
    """A worker that was overdue with a waiting suspect has ended: the suspect has other dates."""
    if case.gives_way_until is not None:
        case.waits_last, case.gives_way_until = False, None
        if case.last_chance_at > now:
            _begin_patience(ledger, case, now)
            case.gives_way_until = case.last_chance_at


def _begin_patience(ledger: "Ledger", case: Case, now: float) -> None:
    patience_s = ledger.limits.hang_kill_after_s + grace_s(ledger.limits)
    case.waits_last = True
    case.patient_until = min(now + patience_s, case.last_chance_at)
