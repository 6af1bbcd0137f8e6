"""Which requests a pool with a range starts and keeps workers for. The ledger knows the pool that
each request waits for, so these checks also cover weights, fallback pools and overflow."""

from collections.abc import Iterator

from balancer.core import events as ev
from tests.faults.simulation.records.batch_rules import may_wait_for, up_for
from tests.faults.simulation.records.ledger import Ledger
from tests.faults.simulation.records.records import Case, Prospect, State, Violation


def check_start(ledger: Ledger, now: float, action: ev.StartWorker) -> None:
    roster = ledger.roster
    pool = roster.spares.pool_of[action.slot]
    bounds = roster.spares.ranges.get(pool)
    if bounds is None or len(roster.slots[pool]) < bounds.least:
        return
    cases = (*ledger.queued.values(), *ledger.unplaced.values())
    waiting = [case for case in cases if _may_need_start(ledger, now, case, pool)]
    count = len(waiting) if ledger.event is None else _count_waiters(waiting)
    if count <= ledger.roster.count_coming(pool):
        raise Violation("no stampede", f"{action}, and only {waiting} wait for {pool}")


def _may_need_start(ledger: Ledger, now: float, case: Case, pool: str) -> bool:
    if pool in case.declined_pools:
        return False
    if ledger.event is not None:  # while dates pass, nobody can tell which of these waits are over
        up_in, workers = up_for(ledger, case)
        if case.is_sticky and (up_in != pool or workers):
            return False
    full = [one for one in _overflowing_into(ledger, pool) if not _has_spare(ledger, one)]
    return any(may_wait_for(ledger, now, case, one) for one in (pool, *full))


def check_stop(ledger: Ledger, now: float, action: ev.StopWorker) -> None:
    """No request waits that the worker could take."""
    worker = ledger.roster.find(action.worker)
    worker.state = State.ASKED
    ledger.forget_prospects()
    for case in ledger.queued.values():
        is_open = worker.id.slot not in case.excluded_slots
        if is_open and worker.pool not in case.excluded_pools and _is_plain(case):
            waits_in = up_for(ledger, case)[0]
            is_for_pool = worker.pool in (waits_in, ledger.overflow_of(waits_in))
            if is_for_pool and ledger.prospect(case) is Prospect.BUSY:
                raise Violation("only idle ones stop", f"{action}, and {case} waits for it")


def check_growing(ledger: Ledger) -> None:
    """Each request that waits for busy workers has a worker to come, if a slot is free."""
    for pool in ledger.roster.spares.ranges if ledger.queued else ():
        free = ledger.roster.spares.free(pool)
        waiting = [*_certainly_waiting(ledger, pool, free)] if free else []
        if _count_waiters(waiting) > ledger.roster.count_coming(pool):
            raise Violation("grows", f"{waiting} wait, and {free} are free")


def _certainly_waiting(ledger: Ledger, pool: str, free: list[str]) -> Iterator[Case]:
    full = [one for one in _overflowing_into(ledger, pool) if not _has_spare(ledger, one)]
    for case in ledger.waiting[Prospect.BUSY]:
        is_open = pool not in case.excluded_pools and case.excluded_slots.isdisjoint(free)
        if is_open and not case.is_suspect:
            waits_in, workers = up_for(ledger, case)
            is_alone = waits_in == pool and not workers
            if is_alone or (_is_plain(case) and waits_in in (pool, *full)):
                yield case


def _count_waiters(cases: list[Case]) -> int:
    """Those that wait for the worker of the same key count as one."""
    return len({case.arrived.key if case.is_sticky else case for case in cases})


def _is_plain(case: Case) -> bool:
    return not (case.is_sticky or case.overdue or case.is_suspect)


def _overflowing_into(ledger: Ledger, pool: str) -> list[str]:
    return [one for one in ledger.roster.slots if ledger.overflow_of(one) == pool]


def _has_spare(ledger: Ledger, pool: str) -> bool:
    return bool(ledger.roster.spares.slots_of(pool))
