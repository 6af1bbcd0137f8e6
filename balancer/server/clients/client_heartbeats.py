"""Disconnect clients that stay silent for longer than their PING has announced.

See "Connection Heartbeating" in https://rfc.zeromq.org/spec/37/.
"""

import socket
from collections.abc import Callable
from contextlib import suppress
from time import monotonic

from balancer.wire.zmtp.zmtp_handshake import Peer

CHECK_INTERVAL_S = 0.1
"""The unit of a time to live. All clients share one timer, so many PINGs cost no memory."""


class ClientHeartbeats:
    """The clients that have promised further data. ``after`` schedules a delayed call."""

    def __init__(self, after: Callable[[float, Callable[[], None]], None]) -> None:
        self._after = after
        self._due: dict[socket.socket, tuple[Peer, float]] = {}

    def expect(self, client: socket.socket, peer: Peer, within_s: float) -> None:
        """End the connection unless further data arrives within this time."""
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
    """Shut the socket down, so that its next read closes it. Unread data means that the balancer is
    late, not the client."""
    with suppress(OSError):
        try:
            client.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            client.shutdown(socket.SHUT_RDWR)
