"""Detect a frozen or vanished peer by the kernel's byte counters of its TCP connection.

libzmq counts only a complete frame as a sign of life, and heartbeats wait behind a large one. Its
own timeout would therefore end a slow connection that works.
"""

import socket
import struct
import sys
from functools import cache

CHECK_INTERVAL_S = 0.25
FRAME_TIMEOUT_MS = 300_000
"""The heartbeat timeout that is left to libzmq."""
_TCP_INFO = 11
_COUNTERS = struct.Struct("=120xQQ8xI")
"""bytes_acked, bytes_received and notsent_bytes of Linux's struct tcp_info."""


@cache
def has_counters() -> bool:
    """Return True if this system counts the bytes of a connection. A sandbox may report zeros."""
    if sys.platform != "linux":
        return False
    try:
        with (
            socket.create_server(("127.0.0.1", 0)) as listener,
            socket.create_connection(listener.getsockname(), timeout=1) as connection,
        ):
            return _read(connection)[0] > 0  # the SYN counts as a byte
    except (OSError, struct.error):
        return False


def _read(connection: socket.socket) -> tuple[int, ...]:
    return _COUNTERS.unpack(connection.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, _COUNTERS.size))


class LivenessCheck:
    """Tells when a TCP connection has carried no data for too long. It counts checks, not seconds,
    so that a pause of this process counts as one."""

    def __init__(self, descriptor: int, limit_s: float) -> None:
        """Watch the TCP connection with this descriptor, on which ZeroMQ sends heartbeats. The peer
        may be silent for ``limit_s``."""
        self._descriptor = descriptor
        self._checks_max = round(limit_s / CHECK_INTERVAL_S)
        self._checks = self._acked_bytes = self._received_bytes = 0

    def check(self) -> bool:
        """Return True if the peer has been silent for too long. Call this every
        CHECK_INTERVAL_S."""
        try:
            with socket.fromfd(self._descriptor, socket.AF_INET, socket.SOCK_STREAM) as copy:
                acked_bytes, received_bytes, unsent_bytes = _read(copy)
        except (OSError, struct.error):  # libzmq has closed it, or no descriptor is left
            return False
        # The kernel of a frozen peer acknowledges data too, but only until its buffer is full.
        is_sending = unsent_bytes and acked_bytes != self._acked_bytes
        is_alive = is_sending or received_bytes != self._received_bytes
        self._acked_bytes, self._received_bytes = acked_bytes, received_bytes
        self._checks = 0 if is_alive else self._checks + 1
        return self._checks >= self._checks_max
