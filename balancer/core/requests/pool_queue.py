"""The order in which a pool takes its waiting requests: by urgency, and by turns within one."""

from collections.abc import Iterator
from itertools import cycle

from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.turns import Turns

SHARE = 16
"""Each lower priority goes first once in so many times, so that none waits for ever."""

_PRIORITIES = 3
_LAST = 2 * _PRIORITIES
"""The urgency of those that wait behind all others."""


class PoolQueue:
    """The requests that wait for one pool."""

    __slots__ = ("by_urgency", "length", "order", "orders")

    def __init__(self) -> None:
        self.by_urgency = parts = tuple([Turns() for _ in range(_LAST + 1)])
        """The retries and the untried requests of each priority, then the deferred suspects."""
        orders = [parts] * SHARE
        orders[SHARE // 2 - 1] = parts[2:4] + parts[:2] + parts[4:]
        orders[SHARE - 1] = parts[4:6] + parts[:4] + parts[6:]
        self.orders = cycle(orders)
        self.order = next(self.orders)
        """The same parts, in the order in which the next idle worker looks for a request."""
        self.length = 0
        """How many requests wait. The owner counts them, because it adds several at once."""

    def clear(self) -> None:
        self.length = 0
        for part in self.by_urgency:
            part.clear()

    def all_for(self, slot: str | None) -> Iterator[Request]:
        """Yield the requests that the worker in this slot may have, in the order in which it would
        take them together. None stands for a worker that may have all."""
        for part in self.order:
            if part.clients:
                yield from part.all_for(slot)

    def first_for(self, slot: str) -> Request | None:
        """Return the first request that the worker in this slot may have, or None."""
        for part in self.order:
            if part.clients:
                for senders in part.clients.values():
                    for request in senders.values():
                        if slot not in request.excluded and request.affinity is None:
                            return request
                        return next(self.all_for(slot), None)
        return None


def urgency(request: Request) -> int:
    """Return the rank of a request. The lowest is served first: by priority, and retries before
    untried requests. Deferred suspects that wait for workers are last."""
    if request.waits_last:
        return _LAST
    return 2 * request.priority + (not request.attempts)
