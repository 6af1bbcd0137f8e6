"""The order in which a pool takes its waiting requests: by priority, then round robin by client.

No client has to wait for all requests of another. Clients are told apart by their connections. A
proxy has one connection for many clients, so these take turns in the same way, as senders. The
first frame of the envelope tells them apart. The items of one ``map`` are one sender, so that the
other calls of their client do not wait for all of them.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, cycle

from balancer.core.events import ClientId
from balancer.core.pools.pool import Worker
from balancer.core.requests.request_lifecycle import Request

SHARE = 16
"""Each lower priority goes first once in so many times, so that none waits for ever."""

_PRIORITIES = 3


class PoolQueue:
    """The requests that wait for one pool."""

    __slots__ = ("by_urgency", "length", "order", "orders")

    def __init__(self) -> None:
        parts = tuple([RoundRobin() for _ in range(2 * _PRIORITIES)])
        self.by_urgency = parts
        """The retries and the untried requests of each priority."""
        orders = [parts] * SHARE
        orders[SHARE // 2 - 1] = parts[2:4] + parts[:2] + parts[4:]
        orders[SHARE - 1] = parts[4:6] + parts[:4]
        self.orders = cycle(orders)
        self.order = next(self.orders)
        """The same parts, in the order in which the next idle worker looks for a request."""
        self.length = 0
        """How many requests wait. The owner counts them, because it adds several at once."""

    def clear(self) -> None:
        self.length = 0
        for part in self.by_urgency:
            part.clear()

    def all_for(self, worker: Worker | None) -> Iterator[Request]:
        """Yield in order the waiting requests that this worker may take; with None, all."""
        for part in self.order:
            if part.clients:
                yield from part.all_for(worker)

    def first_for(self, worker: Worker) -> Request | None:
        """Return the first waiting request that this worker may take, or None."""
        for part in self.order:
            if part.clients:
                for senders in part.clients.values():
                    for request in senders.values():
                        if request.placement.may_go_to(worker):
                            return request
                        return next(self.all_for(worker), None)
        return None


def urgency(request: Request) -> int:
    """Return a request's rank in the queue, lowest first: by priority, and retries before new
    requests."""
    rank_of_retries = 2 * request.arrival.priority
    return rank_of_retries if request.runs.attempts else rank_of_retries + 1


class RoundRobin:
    """A queue of requests of equal priority in which the clients take turns."""

    __slots__ = ("_further", "clients")

    def __init__(self) -> None:
        self.clients: dict[ClientId, dict[bytes, Request]] = {}
        """The next request of each sender, by client, in the order of their turns."""
        self._further: dict[tuple[ClientId, bytes], list[Request]] = {}
        """What else waits for a sender. Most have only one request, which needs no list."""

    def clear(self) -> None:
        self.clients.clear()
        self._further.clear()

    def all_for(self, worker: Worker | None) -> Iterator[Request]:
        """Yield in order the waiting requests that this worker may take; with None, all."""
        if len(self.clients) == 1 and not self._further:  # quick: batches ask for this all the time
            [senders] = self.clients.values()
            requests = senders.values()
            return iter(requests) if worker is None else _allowed(requests, worker)
        if (first := self._first_of_only_sender()) is not None:  # the same for a map
            return self._line(first, worker)
        return _in_turns(
            _in_turns([self._line(first, worker) for first in senders.values()])
            for senders in self.clients.values()
        )

    def _first_of_only_sender(self) -> Request | None:
        """Return the first request if all have the same sender, otherwise None."""
        if len(self.clients) != 1:
            return None
        [senders] = self.clients.values()
        return next(iter(senders.values())) if len(senders) == 1 else None

    def _line(self, first: Request, worker: Worker | None) -> Iterator[Request]:
        """Yield one sender's waiting requests from ``first`` on, if the worker may take them."""
        own = chain((first,), self._further.get((first.arrival.client, first.arrival.sender), ()))
        return own if worker is None else _allowed(own, worker)

    def add(self, request: Request) -> None:
        """Queue a request behind the other waiting requests of the same sender."""
        senders = self.clients.get(request.arrival.client)
        if senders is None:
            self.clients[request.arrival.client] = {request.arrival.sender: request}
        elif senders.setdefault(request.arrival.sender, request) is not request:
            self._further.setdefault((request.arrival.client, request.arrival.sender), []).append(
                request
            )

    def remove_served(self, requests: Sequence[Request]) -> None:
        """Dequeue the requests that a worker got as a batch. Their clients' turns come last."""
        if len(self.clients) > 1 or self._further:
            for request in requests:
                self.remove(request, True)
            return
        [senders] = self.clients.values()
        for request in requests:
            del senders[request.arrival.sender]
        if not senders:
            self.clients.clear()

    def remove(self, request: Request, is_served: bool) -> None:
        """Dequeue a request. If a worker got it, its client's next turn comes last."""
        clients = self.clients
        client = request.arrival.client
        sender = request.arrival.sender
        senders = clients[client]
        if self._further and (further := self._further.get((client, sender))):
            if senders[sender] is request:
                senders[sender] = further.pop(0)
            else:
                further.remove(request)
            if not further:
                del self._further[client, sender]
            if is_served and len(senders) > 1:
                senders[sender] = senders.pop(sender)
        else:
            del senders[sender]
        if not senders:
            del clients[client]
        elif is_served and len(clients) > 1:
            clients[client] = clients.pop(client)


def _allowed(requests: Iterable[Request], worker: Worker) -> Iterator[Request]:
    """Yield those of the requests that this worker may take."""
    for request in requests:
        if request.placement.may_go_to(worker):
            yield request


def _in_turns(lines: Iterable[Iterator[Request]]) -> Iterator[Request]:
    """Interleave the iterators: yield the first request of each, then the second of each, and so
    on."""
    while lines:
        longer = []
        for line in lines:
            for request in line:
                yield request
                longer.append(line)
                break
        lines = longer
