"""The order in which a pool takes its waiting requests: by priority, then round robin by client.

No client has to wait for all requests of another. Clients are told apart by their connections.
Within one connection, the *senders* take turns in the same way. Each client behind a proxy is a
sender, which is recognized by the first frame of the message's envelope. All jobs of one ``map``
are one sender, too, so that the client's other calls do not have to wait for the whole ``map``.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, cycle

from balancer.protocol.vocabulary import ClientId
from balancer.router.core.pools.pool import Worker
from balancer.router.core.requests.containment import avoids, can_spare
from balancer.router.core.requests.request_lifecycle import Request

SHARE = 16
"""Normally the highest priority is served first. But out of every SHARE times that a worker takes
requests from the queue, the normal priority goes first once, and so do the low priority and the
suspects. They therefore do not wait forever behind a higher priority."""

_SUSPECTS = 6
"""The rank of suspects, behind two ranks for each of the three priorities."""


class PoolQueue:
    """The requests that wait for one pool."""

    __slots__ = ("by_urgency", "length", "order", "orders")

    def __init__(self) -> None:
        parts = tuple([RoundRobin() for _ in range(_SUSPECTS + 1)])
        self.by_urgency = parts
        """The parts of the queue, indexed by ``urgency``. Each priority has two parts: one for
        retries, and one for requests that have had no attempt yet."""
        orders = [parts] * SHARE
        orders[SHARE // 2 - 1] = parts[2:4] + parts[:2] + parts[4:]
        orders[SHARE - 1] = parts[4:6] + parts[:4] + parts[6:]
        orders[SHARE // 4 - 1] = parts[6:] + parts[:6]
        self.orders = cycle(orders)
        """An endless iterator that yields the next value of ``order`` each time a worker takes
        requests from this queue."""
        self.order = next(self.orders)
        """The parts of the queue in the order in which the next idle worker searches them."""
        self.length = 0
        """How many requests wait. The class ``Queue`` updates this number, because it adds requests
        directly to the parts, and several at once."""

    def clear(self) -> None:
        self.length = 0
        for part in self.by_urgency:
            part.clear()

    def all_for(self, worker: Worker | None) -> Iterator[Request]:
        """Yield in order the waiting requests that this worker may take, or all of them if
        ``worker`` is None."""
        for part in self.order:
            if part.clients:
                has_suspects = part is self.by_urgency[_SUSPECTS]
                if not (has_suspects and worker) or can_spare(worker.pool, worker.slot):
                    yield from part.all_for(worker)

    def first_for(self, worker: Worker) -> Request | None:
        """Return the first waiting request that this worker may take, or None."""
        for part in self.order:
            if part.clients:
                for senders in part.clients.values():
                    for request in senders.values():
                        if not request.runs.attempts and request.placement.may_go_to(worker):
                            return request
                        return next(self.all_for(worker), None)
        return None


def urgency(request: Request) -> int:
    """Return a request's rank in the queue, lowest first: by priority, and retries before new
    requests. Suspects come last."""
    if not request.runs.attempts:
        return 2 * request.arrival.priority + 1
    return _SUSPECTS if request.suspicion.is_suspect else 2 * request.arrival.priority


class RoundRobin:
    """A queue of requests of equal priority in which the clients take turns."""

    __slots__ = ("_further", "clients")

    def __init__(self) -> None:
        self.clients: dict[ClientId, dict[bytes, Request]] = {}
        """For each client, the first waiting request of each of its senders. Both clients and
        senders are in the order of their turns."""
        self._further: dict[tuple[ClientId, bytes], list[Request]] = {}
        """The requests that wait behind a sender's first request, by client and sender. Most
        senders have only one waiting request, and so need no list."""

    def clear(self) -> None:
        self.clients.clear()
        self._further.clear()

    def all_for(self, worker: Worker | None) -> Iterator[Request]:
        """Yield in order the waiting requests that this worker may take, or all of them if
        ``worker`` is None."""
        # Batches call this method all the time, so two common cases have a shortcut. The first is
        # one client whose senders have one request each.
        if len(self.clients) == 1 and not self._further:
            [senders] = self.clients.values()
            requests = senders.values()
            return iter(requests) if worker is None else _allowed(requests, worker)
        # The second is a single sender with many requests, such as a ``map``.
        if (first := self._first_of_only_sender()) is not None:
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
            key = request.arrival.client, request.arrival.sender
            self._further.setdefault(key, []).append(request)

    def remove_served(self, requests: Sequence[Request]) -> None:
        """Dequeue the requests that a worker got as a batch. Their clients move to the end of the
        order of turns."""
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
        """Dequeue a request. If a worker got it (``is_served``), its client and its sender move to
        the end of the order of turns."""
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
    """Yield the requests that this worker may take."""
    for request in requests:
        if request.placement.may_go_to(worker) and not (
            request.runs.attempts and avoids(request, worker)
        ):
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
