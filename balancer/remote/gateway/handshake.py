"""Take one client through its CURVE handshake, with each secret of the key file in turn."""

from collections.abc import Callable, Sequence
from time import monotonic

import zmq

from balancer.net.byte_stream import ByteStream
from balancer.remote.gateway.curve_router import CurveRouter, GatewayContext
from balancer.wire.encoding import WireError
from balancer.wire.zmtp.curve_handshake import (
    BYTES_MAX,
    FIRST_BYTES,
    GREETING,
    INVALID,
    OPENING_BYTES,
    REFUSAL,
    TOO_LONG,
    WRONG_KEY,
    check_opening,
    command_names,
)

NO_DESCRIPTORS = "no file descriptors are left: raise `ulimit -n`"


class Handshake:
    """Ends with one call of ``on_accepted`` or ``on_refused``, whose caller then owns the client.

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
        self.started_at = monotonic()
        self._context = context
        self._untried = list(secrets)
        self._on_accepted = on_accepted
        self._on_refused = on_refused
        self._router: CurveRouter | None = None
        self._from_client = self._from_router = b""
        self._sent_bytes = 0
        client.on_data = self._on_client_data
        self._send_up_to(GREETING[:FIRST_BYTES])

    def refuse(self, cause: str) -> None:
        """End the handshake."""
        if self._router is not None:
            self._router.close()
        self._on_refused(self, cause)

    def _send_up_to(self, data: bytes) -> None:
        """Send the part of ``data`` that the client has not got yet."""
        if len(data) > self._sent_bytes:
            self.client.send(data[self._sent_bytes :])
            self._sent_bytes = len(data)

    def _on_client_data(self, data: bytes) -> None:
        self._from_client += data
        try:
            check_opening(self._from_client)
        except WireError as error:
            self._send_up_to(GREETING)  # it tells the client that CURVE is needed
            self.refuse(str(error))
            return
        if not data or len(self._from_client) > BYTES_MAX:
            self.refuse(TOO_LONG if data else "")
        elif self._router is not None:
            self._router.encrypted.send(data)
        elif len(self._from_client) >= len(GREETING):
            self._send_up_to(GREETING)
            if len(self._from_client) >= OPENING_BYTES:
                self._try_next_secret()

    def _try_next_secret(self) -> None:
        if not self._untried:
            self.client.send(REFUSAL)
            self.refuse(WRONG_KEY)
            return
        try:
            self._router = CurveRouter(self._context, self._untried.pop(0))
        except (OSError, zmq.ZMQError):
            self.refuse(NO_DESCRIPTORS)
            return
        self._from_router = b""
        self._router.encrypted.on_data = self._on_router_data
        self._router.encrypted.send(self._from_client)

    def _on_router_data(self, data: bytes) -> None:
        assert self._router is not None
        self._from_router += data
        names = command_names(self._from_router)
        if b"READY" in names:
            self._on_accepted(self, self._router, self._from_router[self._sent_bytes :])
        elif b"ERROR" in names:
            self._send_up_to(self._from_router)
            self.refuse(WRONG_KEY)
        elif data:
            self._send_up_to(self._from_router)
        elif names:
            self.refuse(INVALID)
        else:  # libzmq disconnects if it cannot decrypt the HELLO
            self._router.close()
            self._try_next_secret()
