"""Close client connections without losing the last replies."""

import selectors
from collections.abc import Iterable
from time import monotonic

from balancer.server.clients.client_connection import ClientConnection


def drain_connections(connections: Iterable[ClientConnection], linger_s: float) -> None:
    """Send all queued replies and wait until the clients have disconnected, at most ``linger_s``.
    The caller closes the connections afterwards.

    Data that clients send meanwhile is read and dropped. If a socket is closed with unread data,
    the kernel resets the connection, and replies in transit are lost (RFC 2525, 2.17).
    """
    ends_at = monotonic() + linger_s
    with selectors.DefaultSelector() as selector:
        for connection in connections:
            wanted = selectors.EVENT_READ | (selectors.EVENT_WRITE * connection.is_write_blocked)
            selector.register(connection, wanted, connection)
            if not connection.is_write_blocked:
                connection.finish()
        while selector.get_map() and (left_s := ends_at - monotonic()) > 0:
            for key, _ in selector.select(left_s):
                _drain(key.data, selector)


def _drain(connection: ClientConnection, selector: selectors.BaseSelector) -> None:
    if connection.is_write_blocked:
        connection.flush()
        if not connection.is_write_blocked:
            selector.modify(connection, selectors.EVENT_READ, connection)
            connection.finish()
    connection.discard()
    if connection.has_ended:
        selector.unregister(connection)
