"""A ROUTER socket with CURVE for one client, and the stream that carries its encrypted bytes."""

import os
from contextlib import ExitStack
from selectors import BaseSelector
from typing import NamedTuple

import zmq

from balancer.net.byte_stream import ByteStream
from balancer.net.keys.curve import protect_server


class GatewayContext(NamedTuple):
    """What all connections of the gateway share."""

    zmq_context: zmq.SyncContext
    selector: BaseSelector
    balancer_path: str
    """The Unix socket of the balancer, in a directory that only our user can open."""
    message_bytes_max: int


class CurveRouter:
    """Decrypts what is sent to ``encrypted`` into messages of ``socket``, and the reverse."""

    def __init__(self, context: GatewayContext, secret: bytes) -> None:
        """Raise OSError or ZMQError if no descriptors are left."""
        self.secret = secret
        path = os.path.join(os.path.dirname(context.balancer_path), os.urandom(6).hex())
        with ExitStack() as undo:
            self.socket = router = undo.enter_context(context.zmq_context.socket(zmq.ROUTER))
            router.linger = 0
            router.sndhwm = router.rcvhwm = 0  # they count messages; the tunnel limits bytes
            router.maxmsgsize = context.message_bytes_max
            protect_server(router, secret)
            router.bind(f"ipc://{path}")
            try:
                self.encrypted = ByteStream.connect(path, context.selector)
            finally:
                os.unlink(path)
            undo.pop_all()

    def close(self) -> None:
        self.encrypted.close()
        self.socket.close()
