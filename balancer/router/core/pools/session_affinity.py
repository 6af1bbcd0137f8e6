"""Send requests with the same session key to the same worker, by rendezvous hashing.

For each key, each slot has a hash that is computed from the key and the slot's name alone. Sorted
by these hashes, the slots form the key's *own order*, and the first slot is the key's *home*. If
the worker there is down, the key goes to the next slot of its order. So the keys of a dead worker
spread over all other workers, and no other key moves. A new slot takes its share of the keys from
all slots.

The home is the key's usual worker. A reply tells the client ``hit`` if it comes from the key's
home. It says ``moved`` if it comes from another slot or another pool. A worker that was drained has
left its pool, unlike a worker that is down. Until it is back, other slots are the homes of its
keys, so their replies say ``hit``.

A key has a home in each pool. Pools with weights divide the keys among them. If the weights change,
only as many keys move as the new shares need.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from functools import lru_cache
from hashlib import blake2b
from itertools import islice

from balancer.protocol.vocabulary import Sticky
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.worker_states import IN_ROTATION, State
from balancer.router.core.timers import Timer

_HASH_BYTES = 8
_HASHES = 1 << 8 * _HASH_BYTES


class Affinity:
    """A request's session key, and the state of its wait for the worker that usually serves it."""

    __slots__ = ("awaited_slot", "key_hash", "may_wait", "timer", "unfit")

    def __init__(self, key: str, *, may_wait: bool) -> None:
        # Only the hash is kept. A client may send a long key, which would otherwise stay in the
        # cache of ``own_order``.
        self.key_hash = _hash(key.encode())
        self.unfit: Set[str] = frozenset()
        """The slots that the key skips, because their workers lack the request's function."""
        self.reset(may_wait=may_wait)

    def reset(self, *, may_wait: bool) -> None:
        """End a request's wait for the usual worker of its session key. ``may_wait`` says whether a
        new wait may begin."""
        self.may_wait = may_wait
        """True while the request insists on the worker that its key prefers. It becomes False when
        the request has waited long enough, or has had an attempt."""
        self.awaited_slot: str | None = None
        """The slot of the preferred worker while the request waits for that worker, and otherwise
        None. No other worker may take the request from the queue meanwhile."""
        self.timer: Timer | None = None
        """The timer that ends the wait for the preferred worker."""

    def allows(self, slot: str) -> bool:
        """Return True unless the request is reserved for another worker by its session key."""
        return self.awaited_slot in (None, slot)


def pool_of_key(affinity: Affinity, pools: Sequence[Pool]) -> Pool:
    """Return the pool that requests with this key ask first. Each pool gets as many keys as its
    weight says, by weighted rendezvous hashing (Efraimidis and Spirakis, 2006)."""

    def rank(pool: Pool) -> float:
        share = int.from_bytes(_hash(affinity.key_hash + pool.name.encode()), "big") / _HASHES
        return share ** (1 / pool.settings.weight) if pool.settings.weight else share - 1

    return max(pools, key=rank)


def idle_by_key(affinity: Affinity, pool: Pool) -> list[Worker]:
    """Return the idle workers that may take a new request with a session key, best first. Until the
    request has waited long enough, that is only the key's usual worker."""
    workers = islice(_in_rotation(affinity, pool), 1 if affinity.may_wait else None)
    return [worker for worker in workers if worker.state is State.IDLE]


def prefers(affinity: Affinity, worker: Worker) -> bool:
    """Return True if the session key prefers this worker to all other workers of its pool that are
    idle or busy."""
    order = own_order(affinity.key_hash, tuple(worker.pool.workers))
    before = order[: order.index(worker.slot)]
    return not any(worker.pool.workers[slot].state in IN_ROTATION for slot in before)


def await_preferred(affinity: Affinity, pool: Pool) -> None:
    """Reserve a queued request for the usual worker of its session key, if it may still wait."""
    if affinity.may_wait:
        affinity.awaited_slot = next((one.slot for one in _in_rotation(affinity, pool)), None)


def _in_rotation(affinity: Affinity, pool: Pool) -> Iterator[Worker]:
    """Yield the pool's usable workers in the order in which a session key prefers them."""
    order = own_order(affinity.key_hash, tuple(pool.workers))
    workers = (pool.workers[slot] for slot in order if slot not in affinity.unfit)
    return (worker for worker in workers if worker.state in IN_ROTATION)


def rate_answer(
    affinity: Affinity, slot: str, pools: Iterable[Pool], declined_by: Set[str]
) -> Sticky:
    """Return HIT if a request was answered by the home of its session key, and otherwise MOVED.

    The home that counts is in the request's first pool that has not declined it. If that pool was
    down and a later pool has answered, the result is MOVED.
    """
    for pool in pools:
        if slot in pool.workers:
            is_home = own_order(affinity.key_hash, tuple(pool.workers))[0] == slot
            return Sticky.HIT if is_home else Sticky.MOVED
        if pool.workers and not pool.workers.keys() & declined_by:
            break
    return Sticky.MOVED


@lru_cache(maxsize=1024)
def own_order(key_hash: bytes, slots: tuple[str, ...]) -> tuple[str, ...]:
    """Sort workers' names in the order that a session key prefers, by rendezvous hashing."""
    return tuple(sorted(slots, key=lambda slot: _hash(key_hash + slot.encode())))


def _hash(data: bytes) -> bytes:
    return blake2b(data, digest_size=_HASH_BYTES).digest()
