"""Checks of Hedge: a second try beside a slow one, and only where it costs nobody anything."""

from collections.abc import Iterator

from balancer.core import events as ev
from balancer.core.events import AttemptFailure, RequestId, WorkerId
from tests.faults.simulation.checks.order_checks import is_preferred
from tests.faults.simulation.checks.try_checks import check_times, check_untried
from tests.faults.simulation.records.batch_rules import may_wait_for, up_for
from tests.faults.simulation.records.ledger import Ledger
from tests.faults.simulation.records.records import TINY_S, Attempt, Case, State, Violation, Worker


def check_hedge(ledger: Ledger, now: float, action: ev.Hedge) -> None:
    forward, slow_worker = action.forward, action.slow_worker
    case = ledger.cases.get(forward.request)
    attempt = case.try_of(slow_worker) if case is not None else None
    if case is None or attempt is None:
        raise Violation("P1 one answer", f"{action}, and nobody waits for {slow_worker}")
    if not _may_have_another(case) or attempt.is_batch:
        raise Violation("hedge", f"{action} of {case}")
    if not ledger.hedges.is_slow(attempt.pool, now - attempt.started_at):
        raise Violation("hedge", f"{action} after {now - attempt.started_at} s")
    if not ledger.hedges.allows_one(attempt.pool):
        raise Violation("hedge budget", f"{action}: too many")
    waiting = [
        id for id in _waiting_for(ledger, now, attempt.pool) if not ledger.cases[id].is_suspect
    ]
    if waiting and not _has_timeout_now(ledger, now):
        raise Violation("hedge", f"{action}, and {waiting} wait")
    worker = ledger.roster.workers.get(forward.worker.slot)
    # Whose ejection ends at this very moment is idle, and no event has told of it.
    is_idle = worker is not None and (worker.state is State.IDLE or worker.ejected_until <= now)
    if worker is None or worker.id != forward.worker or not is_idle:
        raise Violation("P3 one at a time", f"{action} goes to {worker}")
    if worker.pool != attempt.pool:
        raise Violation("hedge", f"{action} goes to another pool")
    check_untried(ledger, case, worker)
    check_times(ledger, now, case, worker, forward)
    for other in _untried_idle(ledger, case, attempt):
        if is_preferred(ledger, case, other, worker):
            raise Violation("sweep order", f"{other.id} comes before {worker.id}")


def _may_have_another(case: Case) -> bool:
    """Nobody else has or had it during this try, it may run twice, and did no harm so far."""
    is_alone = not case.overdue and AttemptFailure.HEDGED not in {one.why for one in case.failed}
    harmless = not (case.strikes or case.has_hung or case.arrived.exclusive)
    return is_alone and harmless and not case.arrived.once and case.arrived.key is None


def _waiting_for(ledger: Ledger, now: float, pool: str) -> Iterator[RequestId]:
    for case in (*ledger.queued.values(), *ledger.unplaced.values()):
        if may_wait_for(ledger, now, case, pool) and up_for(ledger, case)[0] == pool:
            yield case.arrived.request


def _has_timeout_now(ledger: Ledger, now: float) -> bool:
    """Another attempt times out at this very moment. If the balancer comes to that later, requests
    still wait for that worker's pool."""
    attempts = (worker.attempt for worker in ledger.roster.all())
    return any(one is not None and abs(one.times_out_at - now) <= TINY_S for one in attempts)


def _untried_idle(ledger: Ledger, case: Case, attempt: Attempt) -> Iterator[Worker]:
    for slot in ledger.roster.slots[attempt.pool]:
        worker = ledger.roster.workers.get(slot)
        is_idle = worker is not None and worker.state is State.IDLE
        if worker is not None and is_idle and slot not in case.excluded_slots:
            yield worker


class HedgeWatch:
    """Finds slow requests that should have got a second worker."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._soon: set[tuple[RequestId, WorkerId]] = set()
        """The tries that were not slow yet when the balancer last looked at the clock, and could
        have had another one beside them ever since."""

    def check(self, now: float) -> None:
        """At the end of each step. Whoever could have had another worker before and after the
        moment from which it was slow must have got one."""
        ledger = self._ledger
        if ledger.hedges.after_s is None:
            self._soon.clear()
            return
        if ledger.event is not None and not self._soon:
            return  # an event can only make the set smaller
        able = {
            (case.arrived.request, attempt.worker): now - attempt.started_at
            for case in ledger.cases.values()
            if (attempt := case.holder) is not None and self._could_have_another(case, attempt, now)
        }
        slow = {key for key, took_s in able.items() if took_s >= ledger.hedges.after_s}
        if ledger.event is None:
            if slow & self._soon:
                raise Violation("hedge", f"{slow & self._soon} are slow, and others are idle")
            self._soon = able.keys() - slow
        else:
            self._soon &= able.keys()

    def _could_have_another(self, case: Case, attempt: Attempt, now: float) -> bool:
        ledger, worker = self._ledger, self._ledger.roster.workers.get(attempt.worker.slot)
        return (
            worker is not None
            and worker.attempt is attempt  # else it was retired
            and not attempt.is_batch
            and attempt.pool not in case.declined_pools
            and case.deadline - now >= ledger.limits.try_start_min_s
            and next(_untried_idle(ledger, case, attempt), None) is not None
            and _may_have_another(case)
            and ledger.hedges.allows_one(attempt.pool)
            and next(_waiting_for(ledger, now, attempt.pool), None) is None
        )
