"""Records of the client messages that are not answered yet, both valid and invalid ones."""

from _blake2 import blake2b  # hashlib would load all of OpenSSL
from collections.abc import Iterator
from typing import NamedTuple

from balancer.core.events import (
    Event,
    RequestArrived,
    RequestId,
    RequestUnreadable,
)
from balancer.core.limits import Limits
from balancer.server.clients.client_connection import ClientConnection
from balancer.wire.client_request import (
    INTRODUCTION,
    ClientRequestId,
    Header,
    Unreadable,
)
from balancer.wire.encoding import Blob


class ClientRequest(NamedTuple):
    """An open request: how to answer it, its header and its payload, which is not decoded."""

    connection: ClientConnection
    envelope: bytes
    header: Header
    payload: Blob


class UnreadableMessages:
    """Remembers the sender of each invalid message until the core has refused it."""

    def __init__(self, request_ids: Iterator[RequestId]) -> None:
        self._request_ids = request_ids
        self._open: dict[RequestId, tuple[ClientConnection, bytes, ClientRequestId]] = {}

    def to_event(
        self, connection: ClientConnection, envelope: bytes, found: Unreadable, limits: Limits
    ) -> Event | None:
        """Record an invalid message and return its event. Return None for a message that only
        introduces its sender."""
        if found is INTRODUCTION:
            return None
        request = next(self._request_ids)
        connection.is_known_to_core = True
        self._open[request] = connection, envelope, found.id
        if found.is_too_large:  # the core refuses it, like any request above max_body
            return RequestArrived(request, connection.id, limits.max_body_bytes + 1)
        return RequestUnreadable(request, connection.id, found.error)

    def pop(self, request: RequestId) -> tuple[ClientConnection, bytes, ClientRequestId] | None:
        """Forget an invalid message and return where to send its answer. Return None if the id
        belongs to a valid request."""
        return self._open.pop(request, None)


ONCE_ID_DIGEST_BYTES = 16


def once_id_digest(header: Header) -> bytes | None:
    """Return a digest of the client's id for a ``once`` request, or None if it has no id. A digest
    has a fixed size, so the memory for many ids does not depend on their length."""
    if not header.once or header.id is None:
        return None
    kind, id = (b"s", header.id.encode()) if isinstance(header.id, str) else (b"b", header.id)
    return blake2b(kind + id, digest_size=ONCE_ID_DIGEST_BYTES).digest()
