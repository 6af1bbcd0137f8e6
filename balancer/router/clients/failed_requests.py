"""Keep the latest requests that have met a crash, a timeout or an exception, for ``replay``.

They hold users' data, so they stay in memory, and only the launcher's control socket asks for them.
"""

from base64 import b64encode
from collections import OrderedDict
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import RequestId
from balancer.protocol.wire.client_request import Header
from balancer.protocol.wire.encoding import Blob
from balancer.protocol.wire.payloads import view_of
from balancer.protocol.wire.request_names import is_called
from balancer.router.clients.open_requests import ClientRequest, route_for_worker

CRASH, TIMEOUT, EXCEPTION = "crash", "timeout", "exception"
REQUESTS_MAX = 1000
BYTES_MAX = 32 * 1024 * 1024
"""The limits of each of the three stores. The latest request stays, however large it is."""
PIECE_BYTES = 512 * 1024
"""How much of a payload one answer has, so that a large one holds up no other work."""


class _Kept(NamedTuple):
    name: str
    payload: Blob
    facts: dict[str, Any]


class _Store(OrderedDict[RequestId, _Kept]):
    """The latest requests, within the limits."""

    size_bytes = 0

    def add(self, request: RequestId, kept: _Kept) -> None:
        self.take(request)
        self[request] = kept
        self.size_bytes += len(kept.payload)
        while len(self) > REQUESTS_MAX or (self.size_bytes > BYTES_MAX and len(self) > 1):
            self.take(next(iter(self)))

    def take(self, request: RequestId) -> _Kept | None:
        if (kept := self.pop(request, None)) is not None:
            self.size_bytes -= len(kept.payload)
        return kept


class FailedRequests:
    """Exceptions have a store of their own, so that a flood of them displaces no crash."""

    def __init__(
        self, open_requests: Mapping[RequestId, ClientRequest], request_name: Callable[[int], str]
    ) -> None:
        self._open_requests, self._request_name = open_requests, request_name
        self._crashed, self._raised = _Store(), _Store()
        self._held = _Store()
        """The requests that are no longer open, but may still fail. They are not given out."""

    def hold(self, request: RequestId, closed: ClientRequest) -> None:
        """Hold a request that is closed, although its run goes on or is not reported yet: its
        caller has left, or it has begun a stream."""
        if (kept := self._kept_of(request, closed)) is not None:
            self._held.add(request, kept)

    def release(self, request: RequestId) -> None:
        self._held.take(request)

    def keep(self, request: RequestId, failure: str, slot: str) -> None:
        """Keep an open or held request that has failed in this slot. Its first failure counts."""
        kept = self._held.take(request) or self._kept_of(request, self._open_requests.get(request))
        if kept is not None and request not in self._crashed:
            facts = {**kept.facts, "failure": failure, "slot": slot}
            store = self._raised if failure == EXCEPTION else self._crashed
            store.add(request, kept._replace(facts=facts))

    def __contains__(self, request: object) -> bool:
        return request in self._crashed or request in self._raised

    def _kept_of(self, request: RequestId, found: ClientRequest | None) -> _Kept | None:
        if found is None or not _may_run_again(header := found.header):
            return None
        route, is_stream = route_for_worker(header), header.hello
        facts = {"route": route, "is_stream": is_stream, "is_for_python": header.raw}
        return _Kept(self._request_name(request), found.payload, facts)

    def piece(self, text: str, offset: int) -> dict[str, Any] | None:
        """Return a piece of the latest request that ``text`` names, or None if none is kept."""
        every = {**self._raised, **self._crashed}
        for name, payload, facts in map(every.__getitem__, sorted(every, reverse=True)):
            if is_called(name, text):
                piece = b64encode(view_of(payload)[offset : offset + PIECE_BYTES]).decode()
                return {"request": name, "size_bytes": len(payload), "piece": piece, **facts}
        return None


def _may_run_again(header: Header) -> bool:
    """Return False for ``once``, for a web application, and for a later message of a stream."""
    is_later_message = header.hello and not header.begins_stream
    return not (header.once or header.route == APP_ROUTE or is_later_message)
