"""When and how a client's connection ends: its timeouts, the log of refusals, and a close that
loses no reply."""

import fcntl
import selectors
import socket
import sys
import termios
from collections.abc import Callable, Iterable
from contextlib import suppress
from time import monotonic

from balancer.net.log_throttle import LogThrottle
from balancer.server.clients.client_connection import ClientConnection
from balancer.wire.client_frames import CLAIM_BYTES_MAX, FrameTooLarge
from balancer.wire.encoding import WireError
from balancer.wire.zmtp.zmtp_handshake import Peer

GREETING_TIMEOUT_S = 2.0
QUIET_S = 0.02
UNREAD_ANSWERS_MAX = 65_536
"""After this many unread replies, no more requests are read from the client. The limit is high
because some clients send thousands of requests before they read the first reply. With a lower
limit, such a client and the balancer would wait for each other."""
CHECK_INTERVAL_S = 0.1
"""The unit of a PING's time to live. All clients share one timer, so many PINGs cost no memory."""


class ClientHeartbeats:
    """Disconnects clients that stay silent for longer than the timeout in their heartbeat message
    (https://rfc.zeromq.org/spec/37/). ``after`` schedules a delayed call."""

    def __init__(self, after: Callable[[float, Callable[[], None]], None]) -> None:
        self._after = after
        self._due: dict[socket.socket, tuple[Peer, float]] = {}

    def expect(self, client: socket.socket, peer: Peer, within_s: float) -> None:
        """Set a time limit for the client's next data. Its connection is ended if none arrives
        within it."""
        if not self._due:
            self._after(CHECK_INTERVAL_S, self._check)
        self._due[client] = peer, monotonic() + within_s

    def _check(self) -> None:
        now = monotonic()
        for client, (peer, due_at) in list(self._due.items()):
            if not peer.is_quiet_since_ping or client.fileno() < 0:
                del self._due[client]
            elif due_at <= now:
                del self._due[client]
                _end_unless_readable(client)
        if self._due:
            self._after(CHECK_INTERVAL_S, self._check)


def _end_unless_readable(client: socket.socket) -> None:
    """Disconnect a silent client, unless it has sent data that is still unread: then the balancer
    is late, not the client. The socket is only shut down, and its next read closes it."""
    with suppress(OSError):
        try:
            client.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            client.shutdown(socket.SHUT_RDWR)


def drain_connections(connections: Iterable[ClientConnection], linger_s: float) -> None:
    """Send all queued replies and wait until the clients have disconnected, at most ``linger_s``.
    The caller closes the connections afterwards. An idle client may never disconnect, so the wait
    also ends when all replies are delivered and nothing has arrived for QUIET_S.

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
            events = selector.select(min(left_s, QUIET_S))
            if not events and all(_has_delivered(key.data) for key in selector.get_map().values()):
                return
            for key, _ in events:
                _drain(key.data, selector)


def _has_delivered(connection: ClientConnection) -> bool:
    """Return True if all bytes sent to a client have left the send queue. Needs Linux."""
    try:
        queued = fcntl.ioctl(connection.fileno(), termios.TIOCOUTQ, bytes(4))
    except OSError:
        return False
    # TCP counts the end of the stream as a byte.
    return not connection.is_write_blocked and int.from_bytes(queued, sys.byteorder) <= 1


def _drain(connection: ClientConnection, selector: selectors.BaseSelector) -> None:
    if connection.is_write_blocked:
        connection.flush()
        if not connection.is_write_blocked:
            selector.modify(connection, selectors.EVENT_READ, connection)
            connection.finish()
    connection.discard()
    if connection.has_ended:
        selector.unregister(connection)


class RefusalLog:
    """Logs why clients were disconnected: a wrong kind of socket, or a frame that is too large.

    The launcher copies stderr into the log. Each cause gets one line a minute, because the write
    may block.
    """

    def __init__(self) -> None:
        self._throttle = LogThrottle()

    def log(self, error: WireError, max_body_bytes: int) -> None:
        """Log the error that ended the connection of a client."""
        cause = FrameTooLarge.__name__
        text = (
            f"a client was disconnected because it announced {error}. A request above "
            f"max_body ({max_body_bytes} bytes) is answered with 413, but only if no frame "
            f"is above {CLAIM_BYTES_MAX} bytes. Send less at once, or split the request."
        )
        if not isinstance(error, FrameTooLarge):
            cause = str(error)
            text = f"a client was refused: {cause}"
        if self._throttle.allows(cause, monotonic()):
            print(text, file=sys.stderr, flush=True)
