"""The model's rules for requests with a key: which worker they prefer, and how long they wait.

Each key orders the slots of a pool by a hash. A request is *sticky* while it waits for the first
worker in that order that is up, even if other workers are idle.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from hashlib import blake2b
from typing import TYPE_CHECKING

from balancer.protocol.default_limits import Limits
from tests.faults.simulation.records.records import NEVER, OpenRequest, State, Worker

if TYPE_CHECKING:
    from tests.faults.simulation.records.core_model import CoreModel


def own_order(key: str, slots: Iterable[str]) -> tuple[str, ...]:
    """Return the slots in the order in which the key prefers them."""
    return _own_order(key, tuple(slots))


@lru_cache(maxsize=4096)
def _own_order(key: str, slots: tuple[str, ...]) -> tuple[str, ...]:
    start = _digest(key.encode())
    return tuple(sorted(slots, key=lambda slot: _digest(start + slot.encode())))


def _digest(data: bytes) -> bytes:
    return blake2b(data, digest_size=8).digest()


def pool_of(key: str, shares: Mapping[str, int]) -> str:
    """Return the pool that gets the key, chosen by the weights in ``shares``."""
    start = _digest(key.encode())

    def rank(pool: str) -> float:
        share = int.from_bytes(_digest(start + pool.encode()), "big") / 2**64
        return share ** (1 / shares[pool]) if shares[pool] else share - 1

    return max(shares, key=rank)


def open_slots(
    model: CoreModel, request: OpenRequest, slots: Mapping[str, None]
) -> Mapping[str, None]:
    """Return the slots of a pool whose workers may get the request.

    For a sticky request, that is the first slot in its key's order whose worker is up. While timers
    are handled, the slots before it whose workers may or may not be up are returned, too.
    """
    if not request.is_sticky or request.arrived.key is None:
        return slots
    found: dict[str, None] = {}
    for slot in own_order(request.arrived.key, slots):
        worker = model.worker_table.workers.get(slot)
        if slot in request.excluded_slots or worker is None:
            continue
        may_have_changed = _has_date(model, worker)
        is_up = worker.state in (State.IDLE, State.BUSY)
        if is_up or may_have_changed:
            found[slot] = None
            if not may_have_changed:
                return found
    return slots


def could_take(model: CoreModel, request: OpenRequest, worker: Worker) -> bool:
    """Whether this idle worker is certainly open to the request. While that is sticky, no worker
    before it in the key's order may be up."""
    slots = open_slots(model, request, model.worker_table.slots[worker.pool])
    return worker.id.slot in ([*slots][:1] if request.is_sticky else slots)


def may_keep_waiting(model: CoreModel, request: OpenRequest) -> bool:
    """Whether the request is sticky, and the first worker in its key's order may be up and busy,
    though others are idle."""
    for pool, slots in model.sweep(request) if request.is_sticky else ():
        if pool in request.excluded_pools:
            continue
        workers = [
            model.worker_table.workers.get(s) for s in slots if s not in request.excluded_slots
        ]
        states = [worker.state for worker in workers if worker is not None]
        first = next((one for one in states if one in (State.IDLE, State.BUSY)), None)
        if first is not None:
            return first is State.BUSY
    return False


def _has_date(model: CoreModel, worker: Worker) -> bool:
    """Whether the worker's timeout or the end of its ejection is among the timers of this step."""
    attempt = worker.attempt
    ends_at = worker.ejected_until if attempt is None else attempt.times_out_at
    return model.event is None and ends_at <= model.now and worker.state is not State.OVERDUE


def is_before(key: str, slots: Iterable[str], other: Worker, chosen: Worker) -> bool:
    order = own_order(key, slots)
    return order.index(other.id.slot) < order.index(chosen.id.slot)


def may_wait(request: OpenRequest, limits: Limits) -> bool:
    return request.arrived.key is not None and limits.sticky_wait_s != 0


def note_waits(model: CoreModel, now: float) -> None:
    """Set the end of the wait for each sticky request that has just joined the queue."""
    wait_s = model.limits.sticky_wait_s
    new = [one for one in model.queued.values() if one.is_sticky and one.sticky_until is None]
    for request in new if wait_s is not None else ():
        ends_at = min(request.deadline, request.patience_ends_at or NEVER)
        request.sticky_until = now + min(wait_s + model.limits.batch_wait_s, (ends_at - now) / 2)
    if wait_s == 0 and model.event is None:  # a reload has set the wait to 0
        note_time(model, now)


def note_time(model: CoreModel, now: float) -> bool:
    """End the sticky waits that are over. Return True if there were any."""
    ended = [
        request
        for request in model.queued.values()
        if request.sticky_until is not None and request.sticky_until <= now
    ]
    for request in ended:
        request.is_sticky, request.sticky_until = False, None
    return bool(ended)
