"""Pass the messages of one accepted client to the balancer, and the replies back.

A direction is not read while its destination has unsent data. So the replies to a client that does
not read stay in the balancer, which has limits for them.
"""

import os
from collections.abc import Callable
from contextlib import ExitStack
from selectors import EVENT_READ, BaseSelector
from typing import NamedTuple

import zmq

from balancer.net.byte_stream import READ_BYTES, ByteStream
from balancer.net.keys.curve import protect_server
from balancer.net.zmq_socket import ZmqSocket
from balancer.wire.client_frames import RETURNED_FRAMES_MAX
from balancer.wire.zmtp.zmtp_client import ReplyDecoder, encode_message, encode_opening

ENCRYPTING_BYTES_MAX = 1024 * 1024
"""No further replies are read while libzmq has this much to encrypt."""
LINGER_S = 2.0
"""Time that a client gets for its last replies after the balancer has disconnected."""
COLLECT_S = 0.001
"""Time for which the replies to a busy client collect. They then share system calls."""
BUSY_REQUESTS_MIN = 32
"""With fewer open requests, the workers could run out of work in that time."""
_TTL_BYTES = 2
"""A PING is this much longer than its PONG (RFC 37)."""
_FRAMES_MAX = RETURNED_FRAMES_MAX + 4
"""The balancer refuses a message with fewer frames already, so further ones can be dropped."""


class GatewayContext(NamedTuple):
    """The settings and objects that all client connections of the encrypting gateway share."""

    zmq_context: zmq.SyncContext
    selector: BaseSelector
    balancer_path: str
    """The Unix socket of the balancer, in a directory that only our user can open."""
    message_bytes_max: int


class CurveRouter:
    """A ZeroMQ ROUTER socket that decrypts and encrypts for one client. The encrypted bytes go
    through ``encrypted``, and the plain messages through ``socket``."""

    def __init__(self, context: GatewayContext, secret: bytes) -> None:
        """Bind a ZeroMQ socket that encrypts with this secret, and connect to it. Raise OSError or
        ZMQError if no descriptors are left."""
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


class Tunnel:
    """Relays one accepted client: decrypts its requests for the balancer, and encrypts the replies.
    ``on_closed`` is called at the end, with a cause if the client broke a limit."""

    def __init__(
        self,
        context: GatewayContext,
        client: ByteStream,
        router: CurveRouter,
        after: Callable[[float, Callable[[], None]], object],
        on_closed: Callable[["Tunnel", str], None],
    ) -> None:
        """Connect to the balancer. Raise OSError if it does not listen."""
        self.secret = router.secret
        self._open_requests = 0
        """An upper bound, because a cancelled request gets no reply."""
        self._context = context
        self._client = client
        self._router = router
        self._after = after
        self._on_closed = on_closed
        self._messages = ZmqSocket(router.socket)
        self._routing_id = b""
        self._incomplete_bytes = self._encrypting_bytes = 0
        self._is_closed = self._is_collecting = False
        self._connect(b"")
        client.on_data, router.encrypted.on_data = self._decrypt, self._send_to_client
        client.on_sent = router.encrypted.on_sent = self._limit_flow
        context.selector.register(router.socket.fileno(), EVENT_READ, self._send_to_balancer)
        after(0.0, self._send_to_balancer)  # the descriptor signals only after an empty read

    @property
    def is_idle(self) -> bool:
        """Return True if all requests are answered, and the answers have left this process."""
        return not (self._open_requests or self._encrypting_bytes or self._client.unsent)

    def _connect(self, identity: bytes) -> None:
        self._balancer = ByteStream.connect(self._context.balancer_path, self._context.selector)
        self._balancer.on_data, self._balancer.on_sent = self._encrypt, self._limit_flow
        self._balancer.send(encode_opening(identity))
        self._replies = ReplyDecoder(_FRAMES_MAX)

    def _limit_flow(self) -> None:
        client, encrypted, balancer = self._client, self._router.encrypted, self._balancer
        client.pause(bool(encrypted.unsent or balancer.unsent))
        encrypted.pause(bool(client.unsent))
        is_full = bool(client.unsent) or self._encrypting_bytes > ENCRYPTING_BYTES_MAX
        balancer.pause(is_full or self._is_collecting)

    # --- requests ---------------------------------------------------------------------------------

    def _decrypt(self, data: bytes) -> None:
        # libzmq limits each frame, but keeps any number of them until their message is complete.
        self._incomplete_bytes += len(data)
        if not data:
            self.close()
        elif self._incomplete_bytes > self._context.message_bytes_max:
            self.close(self._describe_limit())
        else:
            self._router.encrypted.send(data)
            self._limit_flow()

    def _send_to_balancer(self) -> None:
        if self._router.socket.closed:
            return
        messages = self._messages.receive_all(_FRAMES_MAX)
        if not messages or (not self._routing_id and not self._adopt(messages[0][0])):
            return
        self._incomplete_bytes = 0
        self._open_requests += len(messages)
        self._balancer.send(b"".join([encode_message(frames[1:]) for frames in messages]))
        self._limit_flow()

    def _adopt(self, routing_id: bytes) -> bool:
        """Pass the client's ZeroMQ identity on to the balancer; libzmq reveals it only with the
        first message. Return False if the client's connection has ended."""
        self._routing_id = routing_id
        if routing_id[0]:  # the ids that libzmq generates begin with 0
            self._balancer.close()
            try:
                self._connect(routing_id)
            except OSError:
                self.close()
        return not self._is_closed

    def _describe_limit(self) -> str:
        return (
            f"it sent invalid data, or a message above {self._context.message_bytes_max} bytes: "
            "send less at once, or raise max_body"
        )

    # --- replies ----------------------------------------------------------------------------------

    def _encrypt(self, data: bytes) -> None:
        if not data:
            self.finish()
            return
        self._replies.feed(data)
        replies = self._replies.take()
        for *envelope, body in replies:
            self._messages.send([self._routing_id, *envelope], body)
            self._encrypting_bytes += len(body)
            self._open_requests -= 1
        are_small_and_frequent = len(replies) > 1 and len(data) < READ_BYTES // 4
        if are_small_and_frequent and self._open_requests >= BUSY_REQUESTS_MIN:
            self._is_collecting = True
            self._after(COLLECT_S, self._stop_collecting)
        self._limit_flow()
        self._send_to_balancer()  # a send may have consumed the signal of the descriptor

    def _stop_collecting(self) -> None:
        self._is_collecting = False
        self._limit_flow()

    def _send_to_client(self, data: bytes) -> None:
        if data:
            if not self._encrypting_bytes:  # a PONG, so libzmq no longer holds the PING
                self._incomplete_bytes = max(0, self._incomplete_bytes - len(data) - _TTL_BYTES)
            self._encrypting_bytes = max(0, self._encrypting_bytes - len(data))
            self._client.send(data)
            self._limit_flow()
        elif self._router.socket.closed:
            self._client.finish()  # closing could reset the connection before the last replies
        else:
            self.close(self._describe_limit())

    # --- the end ----------------------------------------------------------------------------------

    def finish(self) -> None:
        """Disconnect the client gracefully: pass on no more requests, but send the last replies."""
        self._balancer.close()
        self._close_router(LINGER_S)
        self._after(LINGER_S, self.close)

    def _close_router(self, linger_s: float) -> None:
        if not self._router.socket.closed:
            self._context.selector.unregister(self._router.socket.fileno())
            self._router.socket.close(round(linger_s * 1000))

    def close(self, cause: str = "") -> None:
        """Disconnect the client at once. The balancer then drops its requests."""
        if not self._is_closed:
            self._is_closed = True
            self._close_router(0.0)
            for part in (self._router, self._client, self._balancer):
                part.close()
            self._on_closed(self, cause)
