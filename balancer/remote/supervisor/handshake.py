"""Pass a peer's CURVE handshake to the worker's socket of each secret in turn, within limits."""

import select
import socket
from collections.abc import Sequence
from contextlib import suppress
from time import monotonic

from balancer.wire.encoding import WireError
from balancer.wire.zmtp.curve_handshake import (
    BYTES_MAX,
    FIRST_BYTES,
    GREETING,
    INVALID,
    OPENING_BYTES,
    REFUSAL,
    TIMEOUT_S,
    TOO_LONG,
    TOO_SLOW,
    WRONG_KEY,
    check_opening,
    command_names,
)

_MECHANISM_END = 32
"""The first bytes of a greeting name the mechanism. The rest is padding."""


class Handshake:
    """The handshake of one peer. Its few bytes fit into the buffers of non-blocking sockets."""

    def __init__(self, peer: socket.socket) -> None:
        self._peer = peer
        self._ends_at = monotonic() + TIMEOUT_S
        self._received = b""
        self._sent_bytes = 0

    def complete(self, paths: Sequence[str]) -> socket.socket:
        """Return the connection to the socket that accepts the peer. Raise WireError with the cause
        of a refusal. Raise OSError if the peer leaves or the worker is not ready."""
        self._read_opening()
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
        with suppress(OSError):
            self._peer.sendall(REFUSAL)
        raise WireError(WRONG_KEY)

    def _read_opening(self) -> None:
        while len(self._received) < OPENING_BYTES:
            has_greeted = len(self._received) >= _MECHANISM_END
            self._send_up_to(GREETING if has_greeted else GREETING[:FIRST_BYTES])
            self._wait(self._peer)
            self._read_peer()
            try:
                check_opening(self._received)
            except WireError:
                self._send_up_to(GREETING)  # it tells the peer that CURVE is needed
                raise
        self._send_up_to(GREETING)

    def _is_accepted_by(self, worker: socket.socket, path: str) -> bool:
        """Copy the handshake in both directions. Return False if the socket has another secret."""
        answer = self._read_first_bytes(worker)
        worker.sendall(self._received)
        while b"READY" not in (names := command_names(answer)):
            if b"ERROR" in names:
                raise WireError(WRONG_KEY)
            if self._wait(worker, self._peer) is self._peer:
                worker.sendall(self._read_peer())
            elif data := _read(worker):
                answer += data
                self._send_up_to(answer)
            else:
                self._check_still_listens(path)
                if names:
                    raise WireError(INVALID)
                return False  # libzmq disconnects if it cannot decrypt the HELLO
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
        """Return one of the sockets as soon as it is readable."""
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
        self._received += data
        if len(self._received) > BYTES_MAX:
            raise WireError(TOO_LONG)
        return data

    def _send_up_to(self, data: bytes) -> None:
        """Send the part of ``data`` that the peer has not got yet."""
        if len(data) > self._sent_bytes:
            with suppress(OSError):  # the next read reports the end
                self._peer.sendall(data[self._sent_bytes :])
            self._sent_bytes = len(data)


def _read(connection: socket.socket) -> bytes:
    try:
        return connection.recv(BYTES_MAX + 1)
    except ConnectionResetError:
        return b""
