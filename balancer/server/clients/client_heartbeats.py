"""Disconnect clients that have announced heartbeats and then stay silent."""

import socket
from collections.abc import Callable
from contextlib import suppress
from time import monotonic

from balancer.wire.zmtp.zmtp_handshake import Peer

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
