"""Disconnect clients that have announced heartbeats and then stay silent."""

import socket
from collections.abc import Callable
from contextlib import suppress
from time import monotonic

from balancer.wire.zmtp.zmtp_handshake import Peer

CHECK_INTERVAL_S = 0.1
"""How often the clients' time limits are checked. A heartbeat (PING) states its limit in tenths of
a second, so checking more often would gain nothing. All clients share one timer, so a client cannot
use up memory by sending many PINGs."""


class ClientHeartbeats:
    """Disconnects clients that stay silent for longer than the timeout in their heartbeat message
    (https://rfc.zeromq.org/spec/37/). ``after`` schedules a delayed call."""

    def __init__(self, after: Callable[[float, Callable[[], None]], None]) -> None:
        self._after = after
        self._due: dict[socket.socket, tuple[Peer, float]] = {}
        """For each client that has set a time limit: the state of its protocol, and the time by
        which it must send more data."""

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
    """Disconnect a client whose time limit has passed, unless unread data is waiting in its socket:
    then the client was in time, and the balancer is late. The socket is only shut down here. The
    next read sees the end of the connection, and closes it."""
    with suppress(OSError):
        try:
            client.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            client.shutdown(socket.SHUT_RDWR)
