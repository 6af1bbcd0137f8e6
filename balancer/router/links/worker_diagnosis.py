"""Probe a worker's address with a short test connection before the real one is opened.

The probe begins a ZeroMQ handshake, to learn what the worker supports. Its result says how to
configure the real connection, or why the worker cannot be used.
"""

import errno
import os
import selectors
import socket
from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial

from balancer.protocol.net.source_port import bind_source
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp.worker_handshake import TIMEOUT_S, HandshakeStep
from balancer.router.links.loss_causes import LossCause

_CONNECT_ERRORS: dict[int | None, LossCause] = {
    errno.ECONNREFUSED: LossCause.NO_LISTENER,
    errno.ENOENT: LossCause.NO_LISTENER,
    errno.EAGAIN: LossCause.NOT_ACCEPTED,
    errno.EACCES: LossCause.NO_PERMISSION,
    errno.EMFILE: LossCause.NO_DESCRIPTOR,
}


class Diagnosis[Result]:
    """One probe of a worker's address.

    It calls ``on_result`` once, unless ``close`` is called first. The argument is either the
    result of ``handshake``, such as the worker's capabilities, or a text that says why it has
    failed.
    """

    def __init__(
        self,
        selector: selectors.BaseSelector,
        after: Callable[[float, Callable[[], None]], None],
        on_result: Callable[[Result | str], None],
        handshake: Generator[HandshakeStep, bytes, Result],
    ) -> None:
        self._selector = selector
        self._after = after
        self._on_result = on_result
        self._handshake = handshake
        self._socket: socket.socket | None = None
        self._step: HandshakeStep | None = None
        """The current step of the handshake, which says how many bytes to read next. None until the
        socket is connected."""
        self._received = b""

    def start(self, address: str) -> None:
        """Start to connect. If that fails at once, ``on_result`` is called before this returns."""
        try:
            self._socket = _connect(address)
        except OSError as error:
            self._finish(_describe(error))
            return
        self._selector.register(self._socket, selectors.EVENT_WRITE, self._on_ready)
        self._after(TIMEOUT_S, partial(self._on_timeout, None))

    def close(self) -> None:
        if self._socket is not None:
            self._selector.unregister(self._socket)
            self._socket.close()
            self._socket = None

    def _on_ready(self) -> None:
        if self._socket is None:
            return
        if self._step is None:
            self._begin_if_connected(self._socket)
        else:
            self._read(self._socket, self._step)

    def _begin_if_connected(self, connection: socket.socket) -> None:
        if number := connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self._finish(_describe(OSError(number, os.strerror(number))))
            return
        try:
            connection.getpeername()
        except OSError:
            return
        self._selector.modify(connection, selectors.EVENT_READ, self._on_ready)
        self._advance(connection, partial(next, self._handshake))

    def _read(self, connection: socket.socket, step: HandshakeStep) -> None:
        try:
            data = connection.recv(step.read_bytes - len(self._received))
        except BlockingIOError:
            return
        except OSError:
            data = b""
        self._received += data
        if not data:
            self._advance(connection, lambda: self._handshake.throw(EOFError()))
        elif len(self._received) == step.read_bytes:
            received = self._received
            self._received = b""
            self._advance(connection, lambda: self._handshake.send(received))

    def _on_timeout(self, step: HandshakeStep | None) -> None:
        # Look at the socket once more. The worker may have answered in time, while the balancer was
        # too busy to notice.
        self._on_ready()
        if self._socket is None or self._step is not step:
            return
        if step is None:
            self._finish(LossCause.NOT_ACCEPTED)
        else:
            self._advance(self._socket, lambda: self._handshake.throw(TimeoutError()))

    def _advance(self, connection: socket.socket, resume: Callable[[], HandshakeStep]) -> None:
        """Take the next step of the handshake with the probed worker. ``resume`` continues the
        handshake's generator, which returns what to send and to read next, or ends with the
        result."""
        try:
            step = self._step = resume()
        except StopIteration as end:
            self._finish(end.value)
            return
        except WireError as error:
            self._finish(str(error))
            return
        # A handshake sends so few bytes that they fit into the socket's buffer, so one call sends
        # them all. An error can be ignored, because the next read reports a closed connection.
        with suppress(OSError):
            connection.send(step.to_send)
        if step.read_bytes:
            self._after(step.timeout_s, partial(self._on_timeout, step))
        else:
            self._advance(connection, lambda: self._handshake.send(b""))

    def _finish(self, result: Result | str) -> None:
        self.close()
        self._on_result(result)


def _connect(address: str) -> socket.socket:
    """Return a socket that has started to connect to a ZeroMQ address."""
    scheme, _, place = address.partition("://")
    target: str | tuple[str, int]
    if scheme == "ipc":
        family = socket.AF_UNIX
        target = "\0" + place[1:] if place.startswith("@") else place
    else:
        host, _, port = place.rpartition(":")
        family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
        target = host.strip("[]"), int(port)
    connection = socket.socket(family)
    try:
        connection.setblocking(False)
        if scheme == "tcp":
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            bind_source(connection, int(port))
        connection.connect(target)
    except OSError as error:
        if error.errno != errno.EINPROGRESS:
            connection.close()
            raise
    return connection


def _describe(error: OSError) -> str:
    return _CONNECT_ERRORS.get(error.errno, f"the connection failed: {error.strerror or error}")
