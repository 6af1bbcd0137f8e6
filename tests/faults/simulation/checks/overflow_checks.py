"""Check which requests of a full pool go to the pool that it overflows into."""

from collections.abc import Iterator
from itertools import chain

from tests.faults.simulation.checks.order_checks import is_preferred
from tests.faults.simulation.checks.session_checks import has_no_room, may_leave
from tests.faults.simulation.records.batch_rules import fill_until, up_for
from tests.faults.simulation.records.ledger import Ledger
from tests.faults.simulation.records.records import Case, Prospect, State, Violation, Worker
from tests.faults.simulation.records.sessions import could_take
from tests.faults.simulation.records.turns import rank_of


def _untried(ledger: Ledger, case: Case, pool: str) -> list[Worker]:
    """Return the workers of the pool that are idle or busy and have not failed the request."""
    slots = [slot for slot in ledger.roster.slots[pool] if slot not in case.excluded_slots]
    workers = [ledger.roster.workers.get(slot) for slot in slots]
    return [one for one in workers if one is not None and one.state in (State.IDLE, State.BUSY)]


def _full_pools(ledger: Ledger, now: float, case: Case) -> Iterator[str]:
    """Yield the pool for which the request must wait, because all its workers are busy.

    A later pool is possible, too, while timers are handled: the workers may be overdue by now.
    """
    for pool, _ in ledger.pools_of(case):
        workers = [] if pool in case.excluded_pools else _untried(ledger, case, pool)
        if any(worker.state is State.IDLE for worker in workers):
            return
        if pool not in case.excluded_pools and ledger.may_grow(case, pool):
            yield pool
            return
        if workers:
            yield pool
            attempts = [worker.attempt for worker in workers]
            if ledger.event is not None or any(one and one.times_out_at > now for one in attempts):
                return


def _just_overdue(ledger: Ledger, now: float, case: Case) -> Iterator[str]:
    """Yield the pools of the request in which a worker's time ends at this moment. Requests may
    have waited for that worker until the balancer handled its timer, the last of several."""
    for pool, slots in ledger.pools_of(case) if ledger.event is None else ():
        attempts = [ledger.roster.workers[s].attempt for s in slots if s in ledger.roster.workers]
        is_over = any(one is not None and one.over_since == now for one in attempts)
        if pool not in case.excluded_pools and is_over:
            yield pool


def is_overflow(ledger: Ledger, now: float, case: Case, chosen: Worker) -> bool:
    """Return True if the worker may have the request because the request's own pool is full."""
    return (
        ledger.has_overflow
        and chosen.state is State.IDLE
        and not case.is_suspect
        and may_leave(ledger, now, case)
        and any(
            ledger.overflow_of(pool) == chosen.pool
            for pool in chain(_full_pools(ledger, now, case), _just_overdue(ledger, now, case))
        )
    )


def check_has_grown(ledger: Ledger, case: Case) -> None:
    """Check that a full pool starts a worker before its request overflows, if it can."""
    full = up_for(ledger, case)[0]
    free = {*ledger.roster.spares.free(full)} - case.excluded_slots
    if free and not has_no_room(ledger, case) and not ledger.roster.count_coming(full):
        raise Violation("grows", f"{case} overflows, and none of {free} starts")


def check_overflow(ledger: Ledger, now: float, case: Case, chosen: Worker) -> None:
    """Check that requests for the worker's own pool go first, then the retries of the full one."""
    for worker in _untried(ledger, case, chosen.pool):
        if worker.state is State.IDLE and is_preferred(ledger, case, worker, chosen):
            raise Violation("sweep order", f"{worker.id} comes before {chosen.id}")
    for other in ledger.queued.values():
        if (
            other is case
            or other.gives_way_until is not None
            or chosen.id.slot in other.excluded_slots
            or chosen.pool in other.declined_pools
            or other.awaits_overdue
            or other.is_unsure
            or fill_until(ledger.limits, other) >= now
        ):
            continue
        if ledger.prospect(other) is Prospect.IDLE:
            if up_for(ledger, other)[0] == chosen.pool and could_take(ledger, other, chosen):
                raise Violation("overflow", f"{case} goes to {chosen.id} before {other}")
        elif _is_behind(ledger, case, other) and is_overflow(ledger, now, other, chosen):
            raise Violation("turn", f"{case.arrived} overflows before {other.arrived}")


def _is_behind(ledger: Ledger, case: Case, other: Case) -> bool:
    """Return True if both certainly wait for the same pool with the same priority, and only the
    other one is a retry."""
    rank, others = rank_of(case), rank_of(other)
    if rank[0] != others[0] or rank <= others:
        return False
    return up_for(ledger, case)[0] == up_for(ledger, other)[0]


def _idle_elsewhere(ledger: Ledger, case: Case) -> Iterator[Worker]:
    """Yield the workers that could take the request at once, because its own pool is full."""
    if not ledger.has_overflow:
        return
    for pool in _full_pools(ledger, ledger.now, case):
        elsewhere = ledger.overflow_of(pool)
        if elsewhere is not None and elsewhere not in case.declined_pools:
            for worker in _untried(ledger, case, elsewhere):
                if worker.state is State.IDLE:
                    yield worker


def could_overflow(ledger: Ledger, case: Case) -> bool:
    """Return True if a request must go to another pool when the queue is full."""
    if case.is_sticky and ledger.limits.sticky_wait_s is None:
        return False
    return next(_idle_elsewhere(ledger, case), None) is not None


def check_overflowing(ledger: Ledger, now: float) -> None:
    """Check that no request waits for a full pool while another pool could take it. One that waited
    to share a batch when the pool became full may wait on."""
    waiting = ledger.waiting[Prospect.BUSY]
    if not waiting:
        return
    targets = {ledger.overflow_of(pool) for pool in ledger.roster.slots}
    if not any(one.state is State.IDLE and one.pool in targets for one in ledger.roster.all()):
        return
    for case in waiting:
        may_wait = case.gives_way_until is not None or case.is_sticky
        if may_wait or fill_until(ledger.limits, case) >= now:
            continue
        worker = next(_idle_elsewhere(ledger, case), None)
        if worker is not None:
            raise Violation("overflow", f"{case} waits, and {worker.id} is idle")
