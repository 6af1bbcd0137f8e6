"""Detect a frozen balancer. Clients cannot, because the gateway answers their heartbeats."""

from contextlib import suppress

from balancer.net.byte_stream import ByteStream
from balancer.remote.gateway.curve_router import GatewayContext
from balancer.wire.zmtp.zmtp_client import OPENING
from balancer.wire.zmtp.zmtp_heads import encode_command

_PING = encode_command(b"PING", bytes(2))


class BalancerPulse:
    """Counts unanswered PINGs, not seconds, so that a pause of this process counts as one."""

    def __init__(self, context: GatewayContext, missed_max: int) -> None:
        self._context = context
        self._missed_max = missed_max
        self._missed = 0
        self._stream: ByteStream | None = None

    @property
    def is_frozen(self) -> bool:
        return self._missed > self._missed_max

    def connect(self) -> None:
        """Begin to watch the balancer if it is new."""
        if self._stream is None:
            with suppress(OSError):  # it is down, which each tunnel notices itself
                stream = ByteStream.connect(self._context.balancer_path, self._context.selector)
                self._stream, stream.on_data = stream, self._on_data
                stream.send(OPENING)

    def ping(self) -> None:
        """Send the next PING."""
        if self._stream is not None and not self.is_frozen:
            self._missed += 1
            self._stream.send(_PING)

    def _on_data(self, data: bytes) -> None:
        self._missed = 0
        if not data and self._stream is not None:
            self._stream.close()
            self._stream = None
