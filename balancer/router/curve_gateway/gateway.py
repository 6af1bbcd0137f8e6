"""Accept encrypted clients, limit their handshakes, and disconnect those whose key is removed.

At most HANDSHAKES_MAX handshakes are in progress at a time, or half of the allowed connections if
that is less. The balancer's per-client limits also apply to the clients of this gateway.
"""

import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from selectors import BaseSelector
from time import monotonic

from balancer.protocol.net.byte_stream import ByteStream
from balancer.protocol.net.handshake_limit import HandshakeLimit
from balancer.protocol.net.keys.key_file import KeyFile
from balancer.protocol.net.keys.socket_paths import socket_path
from balancer.protocol.net.listener import Acceptor, Listener
from balancer.protocol.net.log_throttle import LogThrottle
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp.curve_handshake import (
    CLUSTER_GREETING,
    INVALID,
    TOO_MANY,
    CurveHandshake,
)
from balancer.router.curve_gateway.client_relay import ClientRelay

HANDSHAKES_MAX = 256
HANDSHAKE_TIMEOUT_S = 30.0
"""How long a client may take for its handshake. libzmq has the same default, and the same limit
applies to an unencrypted client."""
SLOW_HANDSHAKE_S = 5.0
"""If a new client connects while the limit of connections is reached, a handshake that has lasted
at least this long is aborted to make room."""
CHECK_INTERVAL_S = 0.25
REMOVED_KEY_GRACE_S = 30.0
"""How long a client whose key was removed from the key file may stay connected to get the replies
to its open requests. The gateway cannot see whether it has any."""

TOO_SLOW = f"it did not complete its handshake within {HANDSHAKE_TIMEOUT_S:g} s"
IN_THE_WAY = "its handshake was slow, and was ended to make room for another client"
KEY_REMOVED = "its key was removed from the key file"
NO_DESCRIPTORS = "no file descriptors are left: raise `ulimit -n`"
FIX_FOR_WORKER = (
    "a worker must call bind() instead of connect(), and a pool must list the worker's address in "
    "'endpoints'"
)


class Gateway:
    """Accepts encrypted clients, limits their handshakes, and relays each client to the balancer
    over a separate connection. ``directory`` has the balancer's socket for each secret.
    ``after(delay_s, callback)`` schedules a delayed call.
    """

    def __init__(
        self,
        selector: BaseSelector,
        listener: Listener,
        directory: str,
        keys: KeyFile,
        connections_max: int,
        after: Callable[[float, Callable[[], None]], object],
        log: Callable[[str], None],
    ) -> None:
        self.relays: dict[ClientRelay, str] = {}
        """The relay of each accepted client, with the client's IP address for the log."""
        self._handshakes = HandshakeLimit[ClientHandshake](
            min(HANDSHAKES_MAX, connections_max // 2)
        )
        self._connections_max = connections_max
        self._selector = selector
        self._directory = directory
        self._is_draining = False
        self._keys = keys
        self._after = after
        self._log = log
        self._throttle = LogThrottle()
        self._removed_at: dict[ClientRelay, float] = {}
        self._acceptor = Acceptor(
            listener,
            selector,
            after,
            room=self._make_room,
            on_full=lambda: log(f"new clients wait, because {NO_DESCRIPTORS}"),
            on_accepted=self._on_connected,
        )
        self._check()

    def drain(self) -> None:
        """Prepare for the balancer's exit, because the cluster stops."""
        self._is_draining = True
        for relay in self.relays:
            relay.read_ahead()

    def _make_room(self) -> int:
        """Return how many more connections may be accepted. This is called when a new connection is
        waiting. If the limit is reached, first abort the oldest slow handshake, if there is one."""
        room = self._connections_max - len(self.relays) - len(self._handshakes)
        if room <= 0 and (slow := self._handshakes.older_than(SLOW_HANDSHAKE_S, monotonic())):
            slow[0].refuse(IN_THE_WAY)
            return room + 1
        return room

    def _on_connected(self, connection: socket.socket) -> None:
        try:
            host = connection.getpeername()[0]
        except OSError:  # the client has disconnected already
            connection.close()
            return
        if self._handshakes.is_full:
            self._handshakes.next_to_evict().refuse(TOO_MANY)
        handshake = ClientHandshake(
            ByteStream(connection, self._selector),
            self._keys.secrets(),
            self._connect,
            self._on_accepted,
            self._on_refused,
        )
        self._handshakes.add(handshake, host, monotonic())

    def _connect(self, secret: bytes) -> ByteStream:
        return ByteStream.connect(socket_path(self._directory, secret), self._selector)

    def _on_accepted(self, handshake: ClientHandshake, balancer: ByteStream) -> None:
        client, secret = handshake.client, handshake.secret
        relay = ClientRelay(client, balancer, secret, self._after, self._on_closed)
        self.relays[relay] = self._handshakes.remove(handshake)
        if self._is_draining:
            relay.read_ahead()

    def _on_refused(self, handshake: ClientHandshake, cause: str) -> None:
        handshake.client.close()
        self._report(self._handshakes.remove(handshake), "refused", cause)

    def _on_closed(self, relay: ClientRelay, cause: str) -> None:
        self._report(self.relays.pop(relay), "disconnected", cause)

    def _report(self, host: str, action: str, cause: str) -> None:
        """Log why a client was refused or disconnected, at most once a minute for each cause. The
        causes are messages of this package and contain no data from the client, so a client cannot
        write into the log."""
        if cause and self._throttle.allows(cause, monotonic()):
            self._log(f"a client at {host} was {action}: {cause}")

    def _check(self) -> None:
        """End slow handshakes, and disconnect the clients whose key was removed."""
        now, secrets = monotonic(), self._keys.secrets()
        for handshake in self._handshakes.older_than(HANDSHAKE_TIMEOUT_S, now):
            handshake.refuse(TOO_SLOW)
        removed = [one for one in self.relays if one.secret not in secrets]
        self._removed_at = {one: self._removed_at.get(one, now) for one in removed}
        for relay in removed:
            if now >= self._removed_at[relay] + REMOVED_KEY_GRACE_S:
                relay.close(KEY_REMOVED)
        self._after(CHECK_INTERVAL_S, self._check)


class ClientHandshake:
    """Relays one client's encryption handshake to the balancer's socket for one secret after the
    other, until a socket accepts the client. ``connect`` opens a connection to such a socket.

    The handshake ends with one call of either ``on_accepted`` or ``on_refused``. That callback
    takes over the client's connection. ``on_accepted`` also gets the connection to the balancer.
    ``on_refused`` also gets the cause, which is empty if there is nothing to log, as when the
    client has left.
    """

    def __init__(
        self,
        client: ByteStream,
        secrets: Sequence[bytes],
        connect: Callable[[bytes], ByteStream],
        on_accepted: Callable[[ClientHandshake, ByteStream], None],
        on_refused: Callable[[ClientHandshake, str], None],
    ) -> None:
        self.client = client
        self.secret = b""
        """The secret that was tried last."""
        # A socket with another secret closes the connection, but so does a balancer that exits. So
        # a key counts as wrong only when each socket has closed the connection twice.
        self._untried = [*secrets, *secrets]
        self._has_missed_socket = False
        self._connect = connect
        self._on_accepted = on_accepted
        self._on_refused = on_refused
        self._balancer: ByteStream | None = None
        self._curve = CurveHandshake(CLUSTER_GREETING)
        client.on_data = self._on_client_data
        client.send(self._curve.take_output())

    def refuse(self, cause: str) -> None:
        """End the handshake without accepting the client, and report the cause to
        ``on_refused``."""
        if self._balancer is not None:
            self._balancer.close()
        self._on_refused(self, cause)

    def _on_client_data(self, data: bytes) -> None:
        if not data:
            self.refuse("")
            return
        with self._answering():
            self._curve.on_peer_data(data)
            if self._balancer is not None:
                self._balancer.send(data)
            elif self._curve.has_opening:
                self._try_next_secret()

    def _on_balancer_data(self, data: bytes) -> None:
        assert self._balancer is not None
        with self._answering():
            if not data:
                self._curve.on_socket_closed()
                self._balancer.close()
                self._try_next_secret()
            elif self._curve.on_socket_data(data):
                self._on_accepted(self, self._balancer)

    def _try_next_secret(self) -> None:
        while self._untried:
            self.secret = self._untried.pop(0)
            try:
                self._balancer = self._connect(self.secret)
            except OSError:
                self._has_missed_socket = True
            else:
                self._balancer.on_data = self._on_balancer_data
                self._balancer.send(self._curve.received)
                return
        if self._has_missed_socket:
            # The balancer is down, or has not read a new secret yet, so the client's key may be
            # right. Without a refusal, the client connects again.
            raise WireError("")
        raise self._curve.refuse_key()

    @contextmanager
    def _answering(self) -> Iterator[None]:
        """Context manager for one step of a client's handshake: send the resulting bytes to the
        client afterwards, and refuse the client if the step raises WireError."""
        try:
            yield
        except WireError as error:
            self.client.send(self._curve.take_output())
            fix = f"; {FIX_FOR_WORKER}" if str(error) == INVALID else ""
            self.refuse(f"{error}{fix}")
        else:
            self.client.send(self._curve.take_output())
