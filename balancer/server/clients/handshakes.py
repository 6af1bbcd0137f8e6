"""Accept clients and close those that do not complete the ZMTP handshake in time."""

import selectors
import socket
from collections.abc import Callable
from functools import partial
from itertools import count

from balancer.core.events import ClientId
from balancer.core.limits import Limits
from balancer.net.listener import Acceptor, Listener
from balancer.server.clients.client_connection import ClientConnection
from balancer.server.clients.client_heartbeats import ClientHeartbeats
from balancer.server.selector import PrioritySelector
from balancer.wire import client_request, size_limits
from balancer.wire.zmtp.zmtp_handshake import Peer

GREETING_TIMEOUT_S = 2.0
UNREAD_ANSWERS_MAX = 65_536
"""After this many unread replies, no more requests are read from the client. The limit is high
because some clients send thousands of requests before they read the first reply. With a lower
limit, such a client and the balancer would wait for each other."""
_FRAMES_MAX = client_request.FRAMES_MAX + 1
"""One frame more than allowed is kept, to detect a message with too many."""


class Handshakes:
    """Accept clients and watch over their handshakes.

    ``on_ready`` is called when a client's socket is readable or writable. ``on_identity`` is called
    before the first message of a client that has set an identity. ``end`` is called to close a
    client that has not completed its handshake in time.
    """

    def __init__(
        self,
        limits: Limits,
        selector: PrioritySelector,
        after: Callable[[float, Callable[[], None]], None],
        *,
        connections_max: int,
        on_full: Callable[[int], None],
        on_ready: Callable[[ClientConnection], None],
        on_identity: Callable[[ClientConnection, bytes], None],
        end: Callable[[ClientConnection], None],
    ) -> None:
        """Above ``connections_max``, new clients wait until another disconnects. ``on_full`` is
        then called with the number of connections, at most once a minute. Of ``limits``, only those
        are used that a reload cannot raise."""
        self._selector = selector
        self._after = after
        self._connections_max = connections_max
        self._on_full = on_full
        self._on_ready = on_ready
        self._on_identity = on_identity
        self._end = end
        self._frame_bytes_max = size_limits.frame_bytes_max(limits.max_body_bytes)
        self._unread_max = max(UNREAD_ANSWERS_MAX, 2 * limits.client_limit)
        self._heartbeats = ClientHeartbeats(after)
        self._numbers = count(1)
        self._acceptor: Acceptor | None = None
        self.connections: set[ClientConnection] = set()
        """All open connections. The code that closes one removes it here."""
        self.incomplete: set[ClientConnection] = set()
        """Connections during the handshake or in the middle of a large request."""

    def bind(self, address: str, ipc_mode: int) -> None:
        """Listen for clients. Raise CannotBind if the address is taken or invalid."""
        self._acceptor = Acceptor(
            Listener(address, ipc_mode),
            self._selector,
            self._after,
            room=lambda: self._connections_max - len(self.connections),
            on_full=lambda: self._on_full(len(self.connections)),
            on_accepted=self._on_accepted,
        )

    @property
    def address(self) -> str:
        """The bound address, with the actual port if the port was a wildcard."""
        assert self._acceptor is not None
        return self._acceptor.address

    def _on_accepted(self, accepted: socket.socket) -> None:
        id = ClientId(next(self._numbers).to_bytes(8, "big"))
        peer = Peer(self._frame_bytes_max, _FRAMES_MAX)
        connection = ClientConnection(accepted, id, peer, self._unread_max)
        peer.on_identity = partial(self._on_identity, connection)
        peer.on_time_to_live = partial(self._heartbeats.expect, accepted)
        self.connections.add(connection)
        self.incomplete.add(connection)
        callback = partial(self._on_ready, connection)
        self._selector.register_low_priority(connection, selectors.EVENT_READ, callback)
        self._after(GREETING_TIMEOUT_S, partial(self._end_if_silent, connection))

    def _end_if_silent(self, connection: ClientConnection) -> None:
        if not connection.is_greeted and connection in self.connections:
            self._end(connection)

    def close(self) -> None:
        """Accept no more clients."""
        if self._acceptor is not None:
            self._acceptor.close()
