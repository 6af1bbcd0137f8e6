"""Copy encrypted bytes between a peer that has proved its key and the worker's socket."""

import socket
import threading
from contextlib import suppress

READ_BYTES = 256 * 1024
LINGER_S = 2.0
"""Time that the peer gets for the last reply after the worker has disconnected."""
UNACKNOWLEDGED_MAX_MS = 30_000
"""Keepalive does not detect a vanished host while sent data is unacknowledged (tcp(7))."""


def relay(peer: socket.socket, worker: socket.socket) -> None:
    """Copy in both directions until either side disconnects."""
    peer.setblocking(True)
    worker.setblocking(True)
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, UNACKNOWLEDGED_MAX_MS)
    tasks = threading.Thread(target=_copy, args=(peer, worker), daemon=True)
    tasks.start()
    _copy(worker, peer)
    tasks.join(LINGER_S)
    shut_down(peer)
    shut_down(worker)
    tasks.join()


def shut_down(connection: socket.socket, how: int = socket.SHUT_RDWR) -> None:
    """End the connection, and wake the threads that wait for it."""
    with suppress(OSError):
        connection.shutdown(how)


def _copy(source: socket.socket, target: socket.socket) -> None:
    buffer = memoryview(bytearray(READ_BYTES))
    with suppress(OSError):
        while size_bytes := source.recv_into(buffer):
            target.sendall(buffer[:size_bytes])
    shut_down(target, socket.SHUT_WR)
    # Closing with unread data would reset the connection before the last reply has arrived.
    with suppress(OSError):
        while source.recv_into(buffer):
            pass
