"""Checks of requests with a key: which worker gets them, and what their answers say of that."""

from balancer.core import events as ev
from balancer.core.events import Sticky
from tests.faults.simulation.records.ledger import Ledger
from tests.faults.simulation.records.records import AT_ONCE, NEVER, TINY_S, Case, Violation, Worker
from tests.faults.simulation.records.sessions import open_slots, own_order


def check_keeper(ledger: Ledger, now: float, case: Case, chosen: Worker) -> None:
    """Another worker than the preferred one gets the request only after the wait for that one, or
    if the queue has no room for those that wait."""
    is_open = chosen.id.slot in open_slots(ledger, case, ledger.roster.slots[chosen.pool])
    if not is_open and not may_leave(ledger, now, case):
        raise Violation("sticky", f"{case} goes to {chosen}")


def may_leave(ledger: Ledger, now: float, case: Case) -> bool:
    """Whether the request need not wait for the worker of its key, or has no key."""
    wait_s = ledger.limits.sticky_wait_s
    is_over = ledger.event is None and ((case.sticky_until or NEVER) <= now + TINY_S or wait_s == 0)
    return not case.is_sticky or is_over or (wait_s is not None and has_no_room(ledger, case))


def has_no_room(ledger: Ledger, case: Case) -> bool:
    """For a newcomer at the limit, for a failed try at the limit and a batch for each worker."""
    limits = ledger.limits
    extra = ledger.roster.slot_count() * limits.batch_max if case.attempts else 0
    extra += ledger.extra_room(case)
    joining = ledger.unplaced.values()
    waiting = len(ledger.queued) + len(joining) - 1
    size_bytes = ledger.queued_bytes + sum(other.arrived.size_bytes for other in joining)
    limit_bytes = limits.queue_limit_bytes + extra * limits.max_body_bytes
    return waiting >= limits.queue_limit + extra or size_bytes > limit_bytes


def could_move(ledger: Ledger, case: Case) -> bool:
    """Whether another worker could take the request, which need not wait for that of its key."""
    if not case.is_sticky or ledger.limits.sticky_wait_s is None:
        return False
    return ledger.prospect_in(case, ledger.pools_of(case)) in AT_ONCE


def check_sticky(ledger: Ledger, case: Case, action: ev.Answer) -> None:
    """The answer says whether it came from the key's home, in the first pool that has not declined
    the request."""
    key, slot = case.arrived.key, action.worker.slot
    expected = None if key is None else Sticky.MOVED
    declined_by = {one.worker for one in action.tried if one.why is ev.AttemptFailure.EMPTY}
    for pool, slots in ledger.pools_of(case) if key is not None else ():
        if pool in case.closed_pools or not slots:
            continue
        if own_order(key, slots)[0] == slot:
            expected = Sticky.HIT
        if slot in slots or declined_by.isdisjoint(slots):
            break
    if action.sticky is not expected:
        raise Violation("sticky", f"{action} says {action.sticky}, not {expected}")
