"""Accept clients, limit their handshakes, and disconnect those with a removed key."""

import math
import socket
from collections import Counter
from collections.abc import Callable
from time import monotonic

from balancer.net.byte_stream import ByteStream
from balancer.net.keys.key_file import KeyFile
from balancer.net.listener import Acceptor, Listener
from balancer.remote.gateway.balancer_pulse import BalancerPulse
from balancer.remote.gateway.curve_router import CurveRouter, GatewayContext
from balancer.remote.gateway.handshake import NO_DESCRIPTORS, Handshake
from balancer.remote.gateway.tunnel import Tunnel
from balancer.wire.zmtp.curve_handshake import LOG_INTERVAL_S, TIMEOUT_S, TOO_MANY, TOO_SLOW

HANDSHAKES_MAX = 256
CHECK_INTERVAL_S = 0.25
FROZEN_AFTER_S = 3.0
"""The heartbeat timeout of ``Client``."""
REMOVED_KEY_GRACE_S = 30.0
"""Time that a client with a removed key gets for its open requests."""

FROZEN = "the balancer does not respond"
KEY_REMOVED = "its key was removed from the key file"


class Gateway:
    """All clients with their hosts. ``after`` schedules a delayed call."""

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
        self._handshakes: dict[Handshake, str] = {}
        self._handshakes_max = min(HANDSHAKES_MAX, connections_max // 2)
        self._context = context
        self._keys = keys
        self._after = after
        self._log = log
        self._logged_at: dict[str, float] = {}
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
        if len(self._handshakes) >= self._handshakes_max:
            self._make_room()
        client, secrets = ByteStream(connection, self._context.selector), self._keys.secrets()
        handshake = Handshake(self._context, client, secrets, self._on_accepted, self._on_refused)
        self._handshakes[handshake] = host

    def _make_room(self) -> None:
        """End the oldest handshake of the host with the most, so that it keeps no other out."""
        [(busiest, _)] = Counter(self._handshakes.values()).most_common(1)
        next(one for one, host in self._handshakes.items() if host == busiest).refuse(TOO_MANY)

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
        self.tunnels[tunnel] = self._handshakes.pop(handshake)
        handshake.client.send(ready)

    def _on_refused(self, handshake: Handshake, cause: str) -> None:
        handshake.client.close()
        self._report(self._handshakes.pop(handshake), "refused", cause)

    def _on_closed(self, tunnel: Tunnel, cause: str) -> None:
        self._report(self.tunnels.pop(tunnel), "disconnected", cause)

    def _report(self, host: str, action: str, cause: str) -> None:
        """Log each cause at most once a minute. No cause contains text from a client."""
        if cause and monotonic() >= self._logged_at.get(cause, -math.inf) + LOG_INTERVAL_S:
            self._logged_at[cause] = monotonic()
            self._log(f"a client at {host} was {action}: {cause}")

    def _check(self) -> None:
        """End slow handshakes, and the tunnels of removed keys or of a frozen balancer."""
        now, secrets = monotonic(), self._keys.secrets()
        for handshake in list(self._handshakes):
            if now >= handshake.started_at + TIMEOUT_S:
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
