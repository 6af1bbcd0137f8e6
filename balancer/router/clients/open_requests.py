"""The record of a request that is not answered yet, and the digest of its id."""

from hashlib import blake2b
from typing import NamedTuple

from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.wire.client_request import Header
from balancer.protocol.wire.encoding import Blob
from balancer.protocol.wire.size_limits import ROUTE_CHARACTERS_MAX
from balancer.router.clients.connected_client import ConnectedClient


class ClientRequest(NamedTuple):
    """A client's unanswered request: where to send the reply, its header and its raw payload."""

    client: ConnectedClient
    envelope: list[bytes]
    header: Header
    payload: Blob


def route_for_worker(header: Header) -> str | None:
    """Return the route to pass on to the worker. Return None if the request has no route, if it has
    the internal route of a web application, or if the route is too long for the header that a
    worker gets."""
    if header.route == APP_ROUTE:
        return None
    return header.route if len(header.route or "") <= ROUTE_CHARACTERS_MAX else None


ONCE_ID_DIGEST_BYTES = 16


def once_id_digest(header: Header) -> bytes | None:
    """Return a digest of the id that the client has given an at-most-once (``once``) request.
    Return None for any other request, and for one without an id. A digest has a fixed size, so the
    memory for many ids does not depend on their length."""
    if not header.once or header.id is None:
        return None
    kind = b"b" if isinstance(header.id, bytes) else b"s" if isinstance(header.id, str) else b"i"
    id = header.id if isinstance(header.id, bytes) else str(header.id).encode()
    return blake2b(kind + id, digest_size=ONCE_ID_DIGEST_BYTES).digest()
