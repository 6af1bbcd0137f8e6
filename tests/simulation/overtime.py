"""Tries whose time has passed and whose workers may still answer: how they begin and end."""

from collections.abc import Iterable, Mapping, Sequence, Set

from balancer.core import events as ev
from balancer.core.events import FailedTry, Outcome, RequestId, Why
from balancer.core.limits import Limits
from tests.simulation.records import TINY_S, Attempt, Case, Worker

_HOUR_S = 3600.0
_LOOK_EVERY_S = 1.0


class LongMemory:
    """The longest that a request of a pool took beyond the usual time of a try. It is forgotten an
    hour after the last that took at least half as long."""

    def __init__(self) -> None:
        self._longest_s = 0.0
        self._ends_at = 0.0

    def note(self, took_s: float, now: float) -> None:
        longest_s = self._longest_s if now <= self._ends_at else 0.0
        if 2 * took_s >= longest_s:
            self._longest_s, self._ends_at = max(took_s, longest_s), now + _HOUR_S

    def try_timeout_s(self, now: float) -> float:
        """Twice as long; 0 if nothing is remembered."""
        return 2 * self._longest_s if now <= self._ends_at else 0.0


def times_out_at(case: Case, limits: Limits, memory: LongMemory, now: float) -> float:
    """When a try that begins now is over."""
    if case.arrived.exclusive:
        return case.deadline
    try_timeout_s = case.try_timeout_s
    if limits.overtime and case.own_try_timeout_s is None:
        try_timeout_s = max(try_timeout_s, memory.try_timeout_s(now))
    return min(case.deadline, now + try_timeout_s)


def begin(
    cases: Sequence[Case], worker: Worker, limits: Limits, ends_at: float, now: float
) -> Attempt:
    """The try of these requests, which is over at ``ends_at``."""
    usual_s, own_s = limits.try_timeout_s, cases[0].own_try_timeout_s
    may_run_over = limits.overtime and own_s is None
    patience_s = usual_s if own_s is None else min(usual_s, own_s)
    kill_at = now + patience_s + limits.hang_kill_after_s
    is_kept = limits.keeps_slow_workers and own_s is None
    if is_kept:
        longest_s = max(limits.deadline_s, *[case.deadline - case.arrived_at for case in cases])
        kill_at = now + longest_s + limits.hang_kill_after_s
    if not may_run_over and patience_s == usual_s:
        kill_at = max(kill_at, ends_at + limits.hang_kill_after_s)
    return Attempt(
        tuple(case.arrived.request for case in cases),
        worker.id,
        worker.pool,
        now,
        ends_at,
        kill_at,
        is_full=ends_at >= now + usual_s - TINY_S,
        usual_s=usual_s,
        may_run_over=may_run_over,
        is_kept=is_kept,
        is_remembered=not (limits.keeps_slow_workers and cases[0].arrived.exclusive),
        look_at=kill_at,
        look_every_s=_LOOK_EVERY_S,
    )


def awaited(cases: Mapping[RequestId, Case], attempt: Attempt) -> list[Case]:
    """The requests that still wait for this try."""
    found = (cases.get(request) for request in attempt.requests)
    return [
        case
        for case in found
        if case is not None and attempt in (case.holder, case.beside, *case.overdue)
    ]


def note_end(cases: Iterable[Case], attempt: Attempt, event: ev.Event | None) -> bool:
    """The worker is gone or has replied. Its death is a strike, and a new process may do; whether
    it has died."""
    is_dead = isinstance(event, ev.WorkerConnected | ev.SlotRemoved) or (
        isinstance(event, ev.WorkerLost) and not event.undelivered
    )
    for case in cases:
        case.overdue.remove(attempt)
        if is_dead:
            slot = attempt.worker.slot
            is_silent = isinstance(event, ev.WorkerLost) and event.is_silent
            if not attempt.is_batch and not is_silent:  # else it need not have been the cause
                case.strikes += 1
                case.excluded_slots -= {slot}
            case.failed = [_as_death(one) if one.worker == slot else one for one in case.failed]
    return is_dead


def note_given_up(case: Case, attempt: Attempt) -> None:
    """The worker was killed for others. The request has its earlier run, and no second again."""
    case.overdue.remove(attempt)
    case.runs_max = 1
    if not attempt.is_batch:
        case.excluded_slots -= {attempt.worker.slot}


def _as_death(failed: FailedTry) -> FailedTry:
    if failed.why is not Why.TIMEOUT:
        return failed
    return FailedTry(failed.worker, Why.DIED, failed.took_s)


def note_in_vain(
    case: Case, worker: ev.WorkerId, pools: Set[str], outcome: Outcome, now: float
) -> None:
    """The worker has no answer to the request, nor will the next process of its slot have one.
    These pools have the same work."""
    case.excluded_slots |= {worker.slot}
    if outcome in (Outcome.NOTHING, Outcome.DONE):
        case.may_have_run = True
        if outcome is Outcome.DONE:
            case.done_by = worker
            # Other copies of the handler are not waited for.
            recall([attempt for attempt in case.overdue if attempt.pool in pools], now)
            case.overdue = [attempt for attempt in case.overdue if attempt.pool not in pools]
        if outcome is Outcome.DONE or case.arrived.once:
            case.declined_pools |= pools


def recall(tries: Iterable[Attempt], now: float) -> None:
    """A request waits for them no more. Of those whose slot is wanted back, the balancer looks at
    the worker as soon as it looks at the clock."""
    for attempt in tries:
        if attempt.kill_at <= now:
            attempt.look_at = now
