"""Accept clients, limit their handshakes, and disconnect those with a removed key."""

import socket
from collections.abc import Callable
from time import monotonic

from balancer.net.admission import HandshakeLimit, LogThrottle
from balancer.net.byte_stream import ByteStream
from balancer.net.keys.key_file import KeyFile
from balancer.net.listener import Acceptor, Listener
from balancer.remote.gateway.balancer_pulse import BalancerPulse
from balancer.remote.gateway.curve_router import CurveRouter, GatewayContext
from balancer.remote.gateway.handshake import NO_DESCRIPTORS, Handshake
from balancer.remote.gateway.tunnel import Tunnel
from balancer.wire.zmtp.curve_handshake import TIMEOUT_S, TOO_MANY, TOO_SLOW

HANDSHAKES_MAX = 256
CHECK_INTERVAL_S = 0.25
FROZEN_AFTER_S = 3.0
"""The heartbeat timeout of ``Client``."""
REMOVED_KEY_GRACE_S = 30.0
"""Time that a client with a removed key gets for its open requests."""

FROZEN = "the balancer does not respond"
KEY_REMOVED = "its key was removed from the key file"


class Gateway:
    """Accepts CURVE clients, limits their handshakes, and keeps one tunnel to the balancer for
    each. ``after`` schedules a delayed call."""

    def __init__(
        self,
        context: GatewayContext,
        listener: Listener,
        keys: KeyFile,
        connections_max: int,
        after: Callable[[float, Callable[[], None]], object],
        log: Callable[[str], None],
    ) -> None:
        self.tunnels: dict[Tunnel, str] = {}
        """The host of each accepted client."""
        self._handshakes = HandshakeLimit[Handshake](min(HANDSHAKES_MAX, connections_max // 2))
        self._context = context
        self._keys = keys
        self._after = after
        self._log = log
        self._throttle = LogThrottle()
        self._removed_at: dict[Tunnel, float] = {}
        self._pulse = BalancerPulse(context, round(FROZEN_AFTER_S / CHECK_INTERVAL_S))
        self._acceptor = Acceptor(
            listener,
            context.selector,
            after,
            room=lambda: connections_max - len(self.tunnels) - len(self._handshakes),
            on_full=lambda: log(f"new clients wait, because {NO_DESCRIPTORS}"),
            on_accepted=self._on_connected,
        )
        self._check()

    def _on_connected(self, connection: socket.socket) -> None:
        try:
            host = connection.getpeername()[0]
        except OSError:  # it has disconnected already
            connection.close()
            return
        if self._handshakes.is_full:
            self._handshakes.next_to_evict().refuse(TOO_MANY)
        client, secrets = ByteStream(connection, self._context.selector), self._keys.secrets()
        handshake = Handshake(self._context, client, secrets, self._on_accepted, self._on_refused)
        self._handshakes.add(handshake, host, monotonic())

    def _on_accepted(self, handshake: Handshake, router: CurveRouter, ready: bytes) -> None:
        if self._pulse.is_frozen:
            handshake.refuse(FROZEN)
            return
        self._pulse.connect()
        try:
            tunnel = Tunnel(self._context, handshake.client, router, self._after, self._on_closed)
        except OSError:  # the balancer is down; the client has sent no request yet
            handshake.refuse("")
            return
        self.tunnels[tunnel] = self._handshakes.remove(handshake)
        handshake.client.send(ready)

    def _on_refused(self, handshake: Handshake, cause: str) -> None:
        handshake.client.close()
        self._report(self._handshakes.remove(handshake), "refused", cause)

    def _on_closed(self, tunnel: Tunnel, cause: str) -> None:
        self._report(self.tunnels.pop(tunnel), "disconnected", cause)

    def _report(self, host: str, action: str, cause: str) -> None:
        """Log each cause at most once a minute. No cause contains text from a client."""
        if cause and self._throttle.allows(cause, monotonic()):
            self._log(f"a client at {host} was {action}: {cause}")

    def _check(self) -> None:
        """End slow handshakes, and the tunnels of removed keys or of a frozen balancer."""
        now, secrets = monotonic(), self._keys.secrets()
        for handshake in self._handshakes.older_than(TIMEOUT_S, now):
            handshake.refuse(TOO_SLOW)
        removed = [one for one in self.tunnels if one.secret not in secrets]
        self._removed_at = {one: self._removed_at.get(one, now) for one in removed}
        for tunnel in removed:
            if tunnel.is_idle or now >= self._removed_at[tunnel] + REMOVED_KEY_GRACE_S:
                self._report(self.tunnels[tunnel], "disconnected", KEY_REMOVED)
                tunnel.finish()
        self._pulse.ping()
        self._pulse.connect()
        if self._pulse.is_frozen:
            for tunnel in list(self.tunnels):
                tunnel.close(FROZEN)
        self._after(CHECK_INTERVAL_S, self._check)
