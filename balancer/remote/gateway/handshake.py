"""Take one client through its CURVE handshake, with each secret of the key file in turn."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import zmq

from balancer.net.byte_stream import ByteStream
from balancer.remote.gateway.curve_router import CurveRouter, GatewayContext
from balancer.wire.encoding import WireError
from balancer.wire.zmtp.curve_handshake import (
    CurveHandshake,
)

NO_DESCRIPTORS = "no file descriptors are left: raise `ulimit -n`"


class Handshake:
    """Takes one client through its CURVE handshake, with each secret of the key file in turn.

    It ends with one call of ``on_accepted`` or ``on_refused``, whose caller then owns the client.
    The first also gets the router, and the bytes that complete the handshake for the client. The
    second gets the cause, which is empty if the client has left.
    """

    def __init__(
        self,
        context: GatewayContext,
        client: ByteStream,
        secrets: Sequence[bytes],
        on_accepted: Callable[["Handshake", CurveRouter, bytes], None],
        on_refused: Callable[["Handshake", str], None],
    ) -> None:
        self.client = client
        self._context = context
        self._untried = list(secrets)
        self._on_accepted = on_accepted
        self._on_refused = on_refused
        self._router: CurveRouter | None = None
        self._curve = CurveHandshake()
        client.on_data = self._on_client_data
        client.send(self._curve.take_output())

    def refuse(self, cause: str) -> None:
        """End the handshake."""
        if self._router is not None:
            self._router.close()
        self._on_refused(self, cause)

    def _on_client_data(self, data: bytes) -> None:
        if not data:
            self.refuse("")
            return
        with self._answering():
            self._curve.on_peer_data(data)
            if self._router is not None:
                self._router.encrypted.send(data)
            elif self._curve.has_opening:
                self._try_next_secret()

    def _on_router_data(self, data: bytes) -> None:
        assert self._router is not None
        with self._answering():
            if not data:
                self._curve.on_socket_closed()
                self._router.close()
                self._try_next_secret()
            elif self._curve.on_socket_data(data):
                self._on_accepted(self, self._router, self._curve.take_output())

    def _try_next_secret(self) -> None:
        if not self._untried:
            raise self._curve.refuse_key()
        try:
            self._router = CurveRouter(self._context, self._untried.pop(0))
        except (OSError, zmq.ZMQError):
            raise WireError(NO_DESCRIPTORS) from None
        self._router.encrypted.on_data = self._on_router_data
        self._router.encrypted.send(self._curve.received)

    @contextmanager
    def _answering(self) -> Iterator[None]:
        """Send the client the output of the block. Refuse it if the block raises WireError."""
        try:
            yield
        except WireError as error:
            self.client.send(self._curve.take_output())
            self.refuse(str(error))
        else:
            self.client.send(self._curve.take_output())
