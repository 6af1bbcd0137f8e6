"""Let clients take turns, so that none has to wait for all requests of another.

Clients are told apart by their connections. A proxy has one connection for many clients, so clients
that share a connection take turns in the same way, as senders.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from balancer.core.events import ClientId
from balancer.core.requests.request_lifecycle import Request


class Turns:
    """Waiting requests of the same urgency. A client that was served goes behind all others."""

    __slots__ = ("_further", "clients")

    def __init__(self) -> None:
        self.clients: dict[ClientId, dict[bytes, Request]] = {}
        """The next request of each sender, by client, in the order of their turns."""
        self._further: dict[tuple[ClientId, bytes], list[Request]] = {}
        """What else waits for a sender. Most have only one request, which needs no list."""

    def clear(self) -> None:
        self.clients.clear()
        self._further.clear()

    def all_for(self, slot: str | None) -> Iterator[Request]:
        """Yield the requests that the worker in this slot may have, in the order in which it would
        take them. None stands for a worker that may have all."""
        if len(self.clients) == 1 and not self._further:  # quick: batches ask for this all the time
            [senders] = self.clients.values()
            requests = senders.values()
            return iter(requests) if slot is None else _allowed(requests, slot)
        return _in_turns(
            _in_turns([self._line(first, slot) for first in senders.values()])
            for senders in self.clients.values()
        )

    def _line(self, first: Request, slot: str | None) -> Iterator[Request]:
        """Yield the requests of the sender whose next one this is."""
        own = chain((first,), self._further.get((first.client, first.sender), ()))
        return own if slot is None else _allowed(own, slot)

    def add(self, request: Request) -> None:
        """Add the request behind all others of its sender."""
        senders = self.clients.get(request.client)
        if senders is None:
            self.clients[request.client] = {request.sender: request}
        elif senders.setdefault(request.sender, request) is not request:
            self._further.setdefault((request.client, request.sender), []).append(request)

    def remove_served(self, requests: Sequence[Request]) -> None:
        """Remove requests that are served together."""
        if len(self.clients) > 1 or self._further:
            for request in requests:
                self.remove(request, True)
            return
        [senders] = self.clients.values()
        for request in requests:
            del senders[request.sender]
        if not senders:
            self.clients.clear()

    def remove(self, request: Request, is_served: bool) -> None:
        """Remove the request. If it is served, its client and its sender go behind the others."""
        clients, client, sender = self.clients, request.client, request.sender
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


def _allowed(requests: Iterable[Request], slot: str) -> Iterator[Request]:
    """Yield those that the worker in this slot may have."""
    for request in requests:
        # The first two conditions are enough for almost all requests, and save them a call.
        if (not request.excluded and request.affinity is None) or request.may_go_to(slot):
            yield request


def _in_turns(lines: Iterable[Iterator[Request]]) -> Iterator[Request]:
    """Yield the first request of each line, then the second of each, and so on."""
    while lines:
        longer = []
        for line in lines:
            for request in line:
                yield request
                longer.append(line)
                break
        lines = longer
