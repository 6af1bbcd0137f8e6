"""Copy the bytes of one accepted connection between a peer and the worker.

This code runs in the supervisor, which owns the worker's TCP port. When the worker exits, the
connection stays open as long as the peer keeps receiving the worker's last reply.
"""

import select
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from time import monotonic

from balancer.launcher.remote.shared_worker import Peer
from balancer.protocol.net.delivery import LOOK_INTERVAL_S, Delivery, unacknowledged_bytes

READ_BYTES = 256 * 1024
LINGER_S = 2.0
"""How long to wait for the peer to disconnect, after the worker has closed its end and the last
reply has been delivered."""
UNACKNOWLEDGED_MAX_MS = 65_000
"""How long sent data may stay unacknowledged before the kernel closes the connection. This limit is
needed because TCP keepalive does not detect a vanished host while such data exists (tcp(7)). Once
set, the limit also overrides keepalive's own timeout. It is longer than the longest silence that a
balancer allows a busy worker, so that the worker's side never gives up before the balancer does."""


class Relay:
    """Copies the bytes of one connection in both directions. ``run`` blocks, and so needs a thread
    of its own. The supervisor's event loop calls ``watch_end`` regularly."""

    def __init__(self, peer: socket.socket, worker: socket.socket, activity: Peer) -> None:
        self.activity = activity
        self.delivery: Delivery | None = None
        """Tracks whether the peer is still receiving the last reply. None until the worker begins
        to close this connection."""
        self._peer = peer
        self._worker = worker
        self._unsent_bytes = 0
        """How many of the worker's bytes were read, but not passed on yet."""
        self._has_worker_left = False

    def run(self, last_bytes: Callable[[], bytes]) -> None:
        """Copy bytes in both directions, until the peer disconnects or ``watch_end`` disconnects
        it. When the worker has sent its last byte, also send the peer the result of
        ``last_bytes()``."""
        peer, worker = self._peer, self._worker
        peer.setblocking(False)  # ``_pass_on`` must not block, and macOS ignores MSG_DONTWAIT
        worker.setblocking(True)
        if hasattr(socket, "TCP_USER_TIMEOUT"):
            peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, UNACKNOWLEDGED_MAX_MS)
        copying_to_worker = threading.Thread(target=self._copy_to_worker, daemon=True)
        copying_to_worker.start()
        self._copy_to_peer(last_bytes)
        self._has_worker_left = True
        self.begin_end()
        copying_to_worker.join()

    def begin_end(self) -> None:
        """Note that the worker is closing the connection. From now on, ``watch_end`` disconnects
        the peer if it stops receiving the worker's remaining bytes."""
        self.delivery = self.delivery or Delivery(monotonic())

    def watch_end(self) -> bool:
        """After ``begin_end``, disconnect the peer if it has stopped receiving data, or if it has
        received everything and has not left within LINGER_S. Return True in the first case, in
        which the peer loses its last reply."""
        if (delivery := self.delivery) is None:
            return False
        delivery.look(monotonic(), self._unsent_bytes + unacknowledged_bytes(self._peer))
        is_over = self._has_worker_left and delivery.is_complete and delivery.still_s >= LINGER_S
        if is_over or delivery.is_stalled:
            shut_down(self._peer)
            shut_down(self._worker)
        return delivery.is_stalled

    def _copy_to_worker(self) -> None:
        buffer = memoryview(bytearray(READ_BYTES))
        with suppress(OSError):
            while size_bytes := _receive_into(self._peer, buffer):
                self.activity.heard_at = monotonic()
                self._worker.sendall(buffer[:size_bytes])
        _end_direction(self._peer, self._worker, buffer)

    def _copy_to_peer(self, last_bytes: Callable[[], bytes]) -> None:
        buffer = memoryview(bytearray(READ_BYTES))
        with suppress(OSError):
            while size_bytes := self._worker.recv_into(buffer):
                self._pass_on(buffer[:size_bytes])
        with suppress(OSError):
            self._pass_on(memoryview(last_bytes()))
        _end_direction(self._worker, self._peer, buffer)

    def _pass_on(self, unsent: memoryview) -> None:
        """Send the peer these bytes. If the peer is slow while the worker is exiting, read all of
        the worker's remaining output into memory. The worker then need not wait for the peer, and
        can use its limited time to exit for its own cleanup."""
        while unsent:
            try:
                unsent = unsent[self._peer.send(unsent) :]
            except BlockingIOError:
                if self.delivery is not None and (rest := [*self._read_rest()]):
                    unsent = memoryview(b"".join((unsent, *rest)))
                _gets_ready(self._peer, select.POLLOUT)
            self._unsent_bytes = len(unsent)

    def _read_rest(self) -> Iterator[bytes]:
        while _gets_ready(self._worker, select.POLLIN) and (more := receive(self._worker)):
            yield more


def receive(connection: socket.socket, bytes_max: int = READ_BYTES) -> bytes:
    """Return the next bytes, or empty bytes if the other end has closed the connection."""
    try:
        return connection.recv(bytes_max)
    except ConnectionResetError:
        # The other end has closed with unread input, as a stopping worker does while requests still
        # arrive. The bytes that came before the reset are valid, so this is a normal end.
        return b""


def _receive_into(connection: socket.socket, buffer: memoryview) -> int:
    """Wait for the next bytes, also on a non-blocking socket. Return their number, or 0 if the
    other end has closed the connection."""
    poll = select.poll()
    poll.register(connection, select.POLLIN)
    while True:
        poll.poll()
        with suppress(BlockingIOError):
            return connection.recv_into(buffer)


def _gets_ready(connection: socket.socket, event: int) -> bool:
    """Wait briefly for the event, and return True if it has come."""
    poll = select.poll()
    poll.register(connection, event)
    return bool(poll.poll(LOOK_INTERVAL_S * 1000))


def _end_direction(source: socket.socket, target: socket.socket, buffer: memoryview) -> None:
    shut_down(target, socket.SHUT_WR)
    # Read and drop what the source still sends. Closing a socket with unread data resets the
    # connection, and the last reply could then be lost on its way.
    with suppress(OSError):
        while _receive_into(source, buffer):
            pass


def shut_down(connection: socket.socket, how: int = socket.SHUT_RDWR) -> None:
    """Shut the connection down, which also wakes the threads that are blocked on it."""
    with suppress(OSError):
        connection.shutdown(how)
