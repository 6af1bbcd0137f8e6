"""During a shutdown, tell a peer that is still receiving its last replies from a peer that has
stopped reading.

Three processes shut down in this way: the balancer, the gateway that relays encrypted clients, and
the supervisor that relays a remote worker's connection. Each keeps a connection open as long as its
unsent data keeps shrinking, up to the time limit of the shutdown.
"""

import fcntl
import socket
import sys
import termios

from balancer.system.text.advice import WhereToSet

STALLED_AFTER_S = 5.0
LOOK_INTERVAL_S = 0.05
FEW_BYTES = 1024
"""A connection with at most this many undelivered bytes counts as completely delivered.

So few bytes may be just a heartbeat or a closing message, which should not delay a shutdown. They
still get a chance to arrive, because each process waits briefly for its peer to disconnect before
it closes a connection.
"""
_SO_NWRITE = 0x1024
"""The socket option that takes the place of TIOCOUTQ on macOS (XNU's sys/socket.h)."""


class Delivery:
    """Tracks whether one peer is still receiving the data that is left for it at a shutdown."""

    def __init__(self, now: float) -> None:
        self.is_complete = False
        self.still_s = 0.0
        """For how long no byte has moved."""
        self._moved_at = now
        self._left_bytes = 0

    def look(self, now: float, left_bytes: int) -> None:
        """Record how many bytes the peer has yet to receive. Call this regularly.

        Only a decrease counts as progress. The number can also grow, because a peer that reads
        nothing may still send requests, and the error replies to them pile up.
        """
        has_begun = self._left_bytes <= FEW_BYTES < left_bytes
        if has_begun or left_bytes < self._left_bytes:
            self._moved_at = now
        self._left_bytes, self.is_complete = left_bytes, left_bytes <= FEW_BYTES
        self.still_s = now - self._moved_at

    @property
    def is_stalled(self) -> bool:
        return not self.is_complete and self.still_s >= STALLED_AFTER_S


def describe_end_of_time(where: WhereToSet) -> str:
    return (
        "the shutdown timed out before all answers were sent "
        f"(raise {where('drain_timeout')} to allow more time)"
    )


def describe_stall() -> str:
    return f"no byte of the last answers was read for {STALLED_AFTER_S:g} s"


def unacknowledged_bytes(connection: socket.socket) -> int:
    """Return how many bytes in the kernel's send queue could be lost if the socket were closed now.
    For a Unix socket that is 0, because written data is already at the peer."""
    return 0 if connection.family == socket.AF_UNIX else queued_bytes(connection.fileno()) or 0


def queued_bytes(descriptor: int) -> int | None:
    """Return the size of a socket's send queue, or None if the kernel does not tell. For a Unix
    socket, Linux reports the data that the peer has not read yet, and macOS always reports 0."""
    try:
        if sys.platform == "darwin":
            with socket.fromfd(descriptor, socket.AF_UNIX, 0) as copy:
                return copy.getsockopt(socket.SOL_SOCKET, _SO_NWRITE)
        queued = fcntl.ioctl(descriptor, termios.TIOCOUTQ, bytes(4))
    # ValueError is raised for -1, the descriptor of a closed socket.
    except OSError, ValueError:
        return None
    return int.from_bytes(queued, sys.byteorder)
