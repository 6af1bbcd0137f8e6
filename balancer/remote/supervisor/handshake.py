"""Pass a peer's CURVE handshake to the worker's socket of each secret in turn, within limits."""

import select
import socket
from collections.abc import Sequence
from contextlib import suppress
from time import monotonic

from balancer.wire.encoding import WireError
from balancer.wire.zmtp.curve_handshake import (
    BYTES_MAX,
    TIMEOUT_S,
    TOO_SLOW,
    CurveHandshake,
)


class Handshake:
    """Takes one peer through its CURVE handshake, with the worker's socket of each secret in turn.
    The few bytes of a handshake fit into the buffers of non-blocking sockets."""

    def __init__(self, peer: socket.socket) -> None:
        self._peer = peer
        self._ends_at = monotonic() + TIMEOUT_S
        self._curve = CurveHandshake()

    def complete(self, paths: Sequence[str]) -> socket.socket:
        """Return the connection to the socket that accepts the peer. Raise WireError with the cause
        of a refusal. Raise OSError if the peer leaves or the worker is not ready."""
        try:
            while not self._curve.has_opening:
                self._wait(self._peer)
                self._read_peer()
            return self._find_socket(paths)
        finally:
            self._send_output()

    def _find_socket(self, paths: Sequence[str]) -> socket.socket:
        refusals = 0
        for path in paths:
            with socket.socket(socket.AF_UNIX) as worker:
                worker.setblocking(False)
                if worker.connect_ex(path):
                    continue  # the worker has ended, or has not read this secret yet
                if self._is_accepted_by(worker, path):
                    return socket.socket(fileno=worker.detach())
                refusals += 1
        if not paths or refusals < len(paths):
            raise ConnectionRefusedError
        raise self._curve.refuse_key()

    def _is_accepted_by(self, worker: socket.socket, path: str) -> bool:
        """Copy the handshake in both directions. Return False if the socket has another secret."""
        data = self._read_first_bytes(worker)
        worker.sendall(self._curve.received)
        while not self._curve.on_socket_data(data):
            while self._wait(worker, self._peer) is self._peer:
                worker.sendall(self._read_peer())
            if not (data := _read(worker)):
                self._check_still_listens(path)
                self._curve.on_socket_closed()
                return False
        return True

    def _check_still_listens(self, path: str) -> None:
        """Raise OSError if the worker has disconnected because it ends, and not as a refusal."""
        with socket.socket(socket.AF_UNIX) as worker:
            worker.setblocking(False)
            worker.connect(path)
            self._read_first_bytes(worker)

    def _read_first_bytes(self, worker: socket.socket) -> bytes:
        self._wait(worker)
        if not (data := _read(worker)):
            raise ConnectionResetError
        return data

    def _wait(self, *sockets: socket.socket) -> socket.socket:
        """Send the peer what is due, and return one of the sockets as soon as it is readable."""
        self._send_output()
        poll = select.poll()
        for one in sockets:
            poll.register(one, select.POLLIN)
        ready = dict(poll.poll(max(0.0, self._ends_at - monotonic()) * 1000))
        if not ready:
            raise WireError(TOO_SLOW)
        return next(one for one in sockets if one.fileno() in ready)

    def _read_peer(self) -> bytes:
        data = _read(self._peer)
        if not data:
            raise ConnectionResetError
        self._curve.on_peer_data(data)
        return data

    def _send_output(self) -> None:
        if data := self._curve.take_output():
            with suppress(OSError):  # the next read reports the end
                self._peer.sendall(data)


def _read(connection: socket.socket) -> bytes:
    try:
        return connection.recv(BYTES_MAX + 1)
    except ConnectionResetError:
        return b""
