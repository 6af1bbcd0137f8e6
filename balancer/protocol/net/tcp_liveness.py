"""Detect a frozen or vanished peer by the kernel's byte counters of its TCP connection.

libzmq has a heartbeat timeout of its own, but it counts only a complete frame as a sign of life,
and heartbeats have to wait behind a large frame. So it would end a slow connection that is still
transferring a large message.
"""

import _socket
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import cache

CHECK_INTERVAL_S = 0.25
FRAME_TIMEOUT_MS = 300_000
"""The heartbeat timeout that libzmq gets on a connection that ``LivenessCheck`` watches. It is so
long that it only limits how long a single frame may take."""
_TCP_INFO = 11
_TCP_USER_TIMEOUT = 18
_COUNTERS = struct.Struct("=120xQQ8xI")
"""bytes_acked, bytes_received and notsent_bytes of Linux's struct tcp_info."""


@cache
def has_counters() -> bool:
    """Return True if the kernel reports the byte counters of TCP connections. This is tested with a
    real connection, because a sandbox may report only zeros."""
    if sys.platform != "linux":
        return False
    try:
        # Not gevent's sockets, which may wait for another thread while the caller holds a lock.
        with closing(_socket.socket()) as listener, closing(_socket.socket()) as connection:
            listener.bind(("127.0.0.1", 0))
            listener.listen()
            connection.settimeout(1)
            connection.connect(listener.getsockname())
            return _read(connection)[0] > 0  # even the handshake's SYN counts as an acked byte
    except OSError, struct.error:
        return False


def _read(connection: _socket.socket) -> tuple[int, ...]:
    return _COUNTERS.unpack(connection.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, _COUNTERS.size))


@contextmanager
def _unless_closed() -> Iterator[None]:
    """Suppress the error if libzmq has closed the socket, or it cannot be duplicated."""
    try:
        yield
    except struct.error:
        pass
    except OSError as error:
        if error.errno is None:  # a signal handler raised it, for example as TimeoutError
            raise


class LivenessCheck:
    """Detects that the peer of a TCP connection has shown no sign of life for too long.

    It counts checks instead of seconds. So if this process itself is paused for a while, the pause
    counts as a single check and is not blamed on the peer.
    """

    def __init__(self, descriptor: int, limit_s: float) -> None:
        """Watch the TCP connection with this descriptor, on which ZeroMQ sends heartbeats. The peer
        may be silent for ``limit_s``."""
        self._descriptor = descriptor
        self._checks = self._acked_bytes = self._received_bytes = 0
        self._retransmission_s: float | None = None
        self.set_limit(limit_s)

    def set_limit(self, limit_s: float) -> None:
        """Change how long the peer may be silent. The silence so far counts towards it."""
        self._checks_max = round(limit_s / CHECK_INTERVAL_S)

    def limit_retransmission(self, limit_s: float) -> None:
        """Let the kernel end the connection when data stays unacknowledged for ``limit_s``. This is
        ZeroMQ's ``tcp_maxrt``, which libzmq applies only to new connections."""
        if limit_s != self._retransmission_s:
            with _unless_closed(), self._duplicate() as copy:
                copy.setsockopt(socket.IPPROTO_TCP, _TCP_USER_TIMEOUT, round(limit_s * 1000))
                self._retransmission_s = limit_s

    def _duplicate(self) -> socket.socket:
        return socket.fromfd(self._descriptor, socket.AF_INET, socket.SOCK_STREAM)

    def check(self) -> bool:
        """Return True if the peer has been silent for too long. Call this every
        CHECK_INTERVAL_S."""
        counters = None
        with _unless_closed(), self._duplicate() as copy:
            counters = _read(copy)
        if counters is None:
            return False
        acked_bytes, received_bytes, unsent_bytes = counters
        # Acknowledged bytes alone prove nothing: the kernel of a frozen peer still acknowledges our
        # small heartbeats. They count only while more data is waiting to be sent, because a frozen
        # peer's buffer then soon fills up and the acknowledgements stop.
        is_sending = unsent_bytes and acked_bytes != self._acked_bytes
        is_alive = is_sending or received_bytes != self._received_bytes
        self._acked_bytes, self._received_bytes = acked_bytes, received_bytes
        self._checks = 0 if is_alive else self._checks + 1
        return self._checks >= self._checks_max
