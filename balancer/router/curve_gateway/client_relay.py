"""Copy the encrypted bytes of one accepted client to the balancer and back.

In each direction, the source is not read while the destination still has unsent data. So if a
client does not read its replies, they pile up in the balancer, which has limits for them. The
exception is a shutdown, when the relay reads ahead: only here can the progress of a slow client be
seen byte by byte, so the relay must be the one that waits for it.
"""

from collections.abc import Callable
from time import monotonic

from balancer.protocol.net.byte_stream import ByteStream
from balancer.protocol.net.delivery import LOOK_INTERVAL_S, Delivery, describe_stall

READ_AHEAD_BYTES_MAX = 1024 * 1024 * 1024
"""How far the relay reads ahead at a shutdown. The balancer holds as much for a slow client."""
LINGER_S = 2.0
"""How long the relay waits for the client to disconnect, after the balancer has closed its end and
the last replies have been delivered."""


class ClientRelay:
    """Copies the bytes between one client and the balancer. ``on_closed`` is called at the end,
    with a cause if there is one to log."""

    def __init__(
        self,
        client: ByteStream,
        balancer: ByteStream,
        secret: bytes,
        after: Callable[[float, Callable[[], None]], object],
        on_closed: Callable[[ClientRelay, str], None],
    ) -> None:
        self.secret = secret
        self._client = client
        self._balancer = balancer
        self._after = after
        self._on_closed = on_closed
        self._read_ahead_bytes = 0
        self._is_closed = False
        self._delivery: Delivery | None = None
        """Tracks whether the client is still receiving its last replies. None until the balancer
        has closed its end."""
        client.on_data, balancer.on_data = self._on_client_data, self._on_balancer_data
        client.on_sent = balancer.on_sent = self._limit_flow

    @property
    def has_delivered(self) -> bool:
        return self._delivery is not None and self._delivery.is_complete

    def read_ahead(self) -> None:
        """Take the balancer's replies even if the client is slow, because the cluster stops."""
        self._read_ahead_bytes = READ_AHEAD_BYTES_MAX
        self._limit_flow()

    def _limit_flow(self) -> None:
        self._client.pause(bool(self._balancer.unsent))
        self._balancer.pause(len(self._client.unsent) > self._read_ahead_bytes)

    def _on_client_data(self, data: bytes) -> None:
        if not data:
            self.close()
        elif self._delivery is None:
            self._balancer.send(data)
            self._limit_flow()

    def _on_balancer_data(self, data: bytes) -> None:
        if data:
            self._client.send(data)
            self._limit_flow()
        else:
            # Go on reading from the client, and drop its bytes. Closing a socket with unread data
            # would reset the connection, and the last replies could be lost on their way.
            self._balancer.close()
            self._limit_flow()
            self._delivery = Delivery(monotonic())
            self._watch(self._delivery)

    def _watch(self, delivery: Delivery) -> None:
        """Disconnect the client when it has its last replies, or has stopped receiving them."""
        if self._is_closed:
            return
        if not self._client.unsent:
            self._client.finish()
        delivery.look(monotonic(), self._client.undelivered_bytes)
        if delivery.is_stalled:
            self.close(describe_stall())
        elif delivery.is_complete and delivery.still_s >= LINGER_S:
            self.close()
        else:
            self._after(LOOK_INTERVAL_S, lambda: self._watch(delivery))

    def close(self, cause: str = "") -> None:
        """Disconnect the client at once. The balancer then drops its requests."""
        self._is_closed = True
        self._client.close()
        self._balancer.close()
        self._on_closed(self, cause)
