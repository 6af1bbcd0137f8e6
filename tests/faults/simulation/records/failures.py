"""What a failed try means for its request."""

from typing import TYPE_CHECKING

from balancer.core import events as ev
from balancer.core.events import AttemptFailure, FailedAttempt
from tests.faults.simulation.records.records import Attempt, Case

if TYPE_CHECKING:
    from tests.faults.simulation.records.ledger import Ledger


def costs_budget(case: Case) -> bool:
    """Whether a try after the latest failed one is on the budget: a first death is free, and
    whatever befell a request in company."""
    if case.was_in_company:
        return False
    why = case.failed[-1].why
    return why is AttemptFailure.TIMEOUT or (why is AttemptFailure.DIED and case.strikes > 1)


def is_host_lost(event: ev.Event | None) -> bool:
    return isinstance(event, ev.WorkerLost) and event.is_silent


def note_try_failed(ledger: "Ledger", now: float, action: ev.AttemptFailed) -> None:
    case, why = ledger.cases[action.request], action.why
    attempt = case.try_of(action.worker)
    assert attempt is not None
    case.end_try(attempt)
    slot = action.worker.slot
    case.failed = [
        one for one in case.failed if (one.worker, one.why) != (slot, AttemptFailure.HEDGED)
    ]
    case.failed.append(FailedAttempt(slot, why, action.took_s))
    if action.is_overdue:
        case.overdue.append(attempt)
    _note_harm(ledger, case, attempt, action)
    if why is AttemptFailure.EMPTY and ledger.limits.on_empty_next_pool:
        case.declined_pools |= {attempt.pool}
    if case.holder is None:
        ledger.unplaced[action.request] = case
        _note_budget(ledger, now, case)
        if case.is_suspect:
            case.gives_way_until = now + min(ledger.limits.try_timeout_s, (case.deadline - now) / 2)
            case.leaves_last_idle_until = now + (case.gives_way_until - now) / 10
    worker = ledger.roster.find(action.worker)
    if why is AttemptFailure.TIMEOUT and attempt.times_out_at <= now and worker is not None:
        ledger.roster.be_overdue(worker, attempt, now)


def _note_harm(ledger: "Ledger", case: Case, attempt: Attempt, action: ev.AttemptFailed) -> None:
    """What the request is blamed for, and what it may have done."""
    why, is_alone = action.why, not attempt.is_batch and not is_host_lost(ledger.event)
    case.was_in_company = not is_alone
    if is_alone and why in (AttemptFailure.TIMEOUT, AttemptFailure.DIED):
        case.strikes += not action.is_overdue
        case.has_hung = case.has_hung or why is AttemptFailure.TIMEOUT
    case.limit_runs(ledger.limits.strikes)
    case.is_poison = case.strikes >= ledger.limits.strikes
    if why in (AttemptFailure.TIMEOUT, AttemptFailure.DIED, AttemptFailure.GARBLED):
        case.may_have_run = True
        if attempt.pool not in case.declined_pools:  # else it was a copy of what is done
            case.done_by = None
        is_cut_off = case.arrived.exclusive and is_host_lost(ledger.event)
        case.is_final = case.arrived.once or is_cut_off
    if is_alone and why is AttemptFailure.TIMEOUT:
        case.excluded_slots |= {action.worker.slot}
    if is_alone and why is AttemptFailure.DIED:
        case.deaths += 1


def _note_budget(ledger: "Ledger", now: float, case: Case) -> None:
    """Whether another worker may get the request now. If the budget does not allow that, those that
    are overdue with it are waited for."""
    case.has_cost = case.is_unsure = False
    if case.awaits_overdue or not costs_budget(case):
        return
    retries, allowed = ledger.retries, ledger.retries_allowed(now)
    spent = retries.within_window(retries.again, now)
    if case.overdue and spent + 1 > allowed:
        case.runs_max = len(case.overdue)
    elif case.overdue and spent + retries.within_window(retries.unused, now) + 1 > allowed:
        case.is_unsure = True
        retries.unused[int(now)] += 1
    else:
        case.has_cost = True
        retries.again[int(now)] += 1
