"""Which worker a request with a key keeps to, worked out without the core's help."""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from hashlib import blake2b
from typing import TYPE_CHECKING

from balancer.core.default_limits import Limits
from tests.faults.simulation.records.records import NEVER, Case, State, Worker

if TYPE_CHECKING:
    from tests.faults.simulation.records.ledger import Ledger


def own_order(key: str, slots: Iterable[str]) -> tuple[str, ...]:
    """The slots in the key's own order."""
    return _own_order(key, tuple(slots))


@lru_cache(maxsize=4096)
def _own_order(key: str, slots: tuple[str, ...]) -> tuple[str, ...]:
    start = _digest(key.encode())
    return tuple(sorted(slots, key=lambda slot: _digest(start + slot.encode())))


def _digest(data: bytes) -> bytes:
    return blake2b(data, digest_size=8).digest()


def pool_of(key: str, shares: Mapping[str, int]) -> str:
    """The pool that gets the key, by the weights of all."""
    start = _digest(key.encode())

    def rank(pool: str) -> float:
        share = int.from_bytes(_digest(start + pool.encode()), "big") / 2**64
        return share ** (1 / shares[pool]) if shares[pool] else share - 1

    return max(shares, key=rank)


def open_slots(ledger: "Ledger", case: Case, slots: Mapping[str, None]) -> Mapping[str, None]:
    """The slots of a pool whose workers may get the request. While it is sticky, that is the first
    one up in its key's order; and while dates pass, any before it that may or may not be up."""
    if not case.is_sticky or case.arrived.key is None:
        return slots
    found: dict[str, None] = {}
    for slot in own_order(case.arrived.key, slots):
        worker = ledger.roster.workers.get(slot)
        if slot in case.excluded_slots or worker is None:
            continue
        may_have_changed = _has_date(ledger, worker)
        is_up = worker.state in (State.IDLE, State.BUSY)
        if is_up or may_have_changed:
            found[slot] = None
            if not may_have_changed:
                return found
    return slots


def could_take(ledger: "Ledger", case: Case, worker: Worker) -> bool:
    """Whether this idle worker is certainly open to the request. While that is sticky, no worker
    before it in the key's order may be up."""
    slots = open_slots(ledger, case, ledger.roster.slots[worker.pool])
    return worker.id.slot in ([*slots][:1] if case.is_sticky else slots)


def may_keep_waiting(ledger: "Ledger", case: Case) -> bool:
    """Whether the request is sticky, and the first worker in its key's order may be up and busy,
    though others are idle."""
    for pool, slots in ledger.sweep(case) if case.is_sticky else ():
        if pool in case.excluded_pools:
            continue
        workers = [ledger.roster.workers.get(s) for s in slots if s not in case.excluded_slots]
        states = [worker.state for worker in workers if worker is not None]
        first = next((one for one in states if one in (State.IDLE, State.BUSY)), None)
        if first is not None:
            return first is State.BUSY
    return False


def _has_date(ledger: "Ledger", worker: Worker) -> bool:
    """Its timeout or the end of its ejection is among the dates that pass now."""
    attempt = worker.attempt
    ends_at = worker.ejected_until if attempt is None else attempt.times_out_at
    return ledger.event is None and ends_at <= ledger.now and worker.state is not State.OVERDUE


def is_before(key: str, slots: Iterable[str], other: Worker, chosen: Worker) -> bool:
    order = own_order(key, slots)
    return order.index(other.id.slot) < order.index(chosen.id.slot)


def may_wait(case: Case, limits: Limits) -> bool:
    return case.arrived.key is not None and limits.sticky_wait_s != 0


def note_waits(ledger: "Ledger", now: float) -> None:
    """From now on those that are queued wait for the worker of their key, as long as they may."""
    wait_s = ledger.limits.sticky_wait_s
    new = [one for one in ledger.queued.values() if one.is_sticky and one.sticky_until is None]
    for case in new if wait_s is not None else ():
        ends_at = min(case.deadline, case.patience_ends_at or NEVER)
        case.sticky_until = now + min(wait_s + ledger.limits.batch_wait_s, (ends_at - now) / 2)
    if wait_s == 0 and ledger.event is None:  # it was longer when they came
        note_time(ledger, now)


def note_time(ledger: "Ledger", now: float) -> bool:
    """Whether any of these waits has ended."""
    ended = [
        case
        for case in ledger.queued.values()
        if case.sticky_until is not None and case.sticky_until <= now
    ]
    for case in ended:
        case.is_sticky, case.sticky_until = False, None
    return bool(ended)
