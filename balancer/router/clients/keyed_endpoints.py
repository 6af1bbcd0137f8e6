"""The ROUTER's encrypted endpoints: one private Unix socket for each secret in the key file.

Only the gateway connects to them (``router/curve_gateway/``). It owns the cluster's TCP port, and
relays each client's bytes to the endpoint that has the client's key.
"""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from selectors import EVENT_READ
from time import monotonic

from balancer.protocol.net.keys.curve import (
    Authenticator,
    Unprotected,
    protect_server,
    prove_protection,
)
from balancer.protocol.net.keys.key_file import KeyFile, KeyFileError
from balancer.protocol.net.keys.socket_paths import socket_path
from balancer.protocol.net.listener import CannotBind, Listener
from balancer.protocol.net.log_throttle import LogThrottle
from balancer.router.clients.router import Router
from balancer.router.selector import PrioritySelector

CHECK_INTERVAL_S = 0.25
UNBIND_AFTER_S = 60.0
"""How long the endpoint of a removed key stays bound. The gateway disconnects the key's clients
well before that. ``unbind`` would disconnect them too, but libzmq would not report it."""
FRAME_BYTES_LEAST = 64 * 1024 * 1024
"""The size limit for a frame is four times ``max_body``, but at least this. It is lower than that
of the plain endpoint, because libzmq reserves a frame's announced size even in a handshake."""


class KeyedEndpoints:
    """Keeps the ROUTER bound to one encrypted endpoint for each secret in the key file."""

    def __init__(
        self,
        selector: PrioritySelector,
        after: Callable[[float, Callable[[], None]], object],
        router: Router,
        *,
        key_path: str,
        max_body_bytes: int,
        log: Callable[[str], None],
    ) -> None:
        """Bind the endpoints beside the Unix socket at which ``router`` listens already. Raise
        CannotBind if libzmq fails the self-test of its encryption."""
        self._after = after
        self._router = router
        self._directory = os.path.dirname(router.address.removeprefix("ipc://"))
        self._key_path = key_path
        self._keys: KeyFile | None = None
        self._frame_bytes_max = max(FRAME_BYTES_LEAST, 4 * max_body_bytes)
        self._log = log
        self._throttle = LogThrottle()
        self._listeners: dict[bytes, Listener] = {}
        self._removed_at: dict[bytes, float] = {}
        self._authenticator = Authenticator(router.context, self._secrets)
        selector.register(self._authenticator, EVENT_READ, self._authenticator.answer)
        self._check()

    def _secrets(self) -> Sequence[bytes]:
        return () if self._keys is None else self._keys.secrets()

    def _check(self) -> None:
        """Apply the key file, now and at intervals."""
        self._after(CHECK_INTERVAL_S, self._check)
        try:
            if self._keys is None:
                self._open_key_file()
        except KeyFileError as error:
            # The balancer may have been replaced while the file is unusable. It still serves HTTP.
            if self._throttle.allows("key file", monotonic()):
                self._log(f"clients with a key cannot connect: {error}")
        secrets = self._secrets()
        for secret in secrets:
            # If the directory or a descriptor is missing, the next check tries again.
            with suppress(OSError, CannotBind):
                self._keep_bound(secret)
        self._unbind_removed(secrets)

    def _open_key_file(self) -> None:
        self._keys = KeyFile(self._key_path)
        try:
            prove_protection(self._router.context, self._authenticator, self._secrets()[0])
        except Unprotected as error:
            raise CannotBind(str(error)) from None

    def _keep_bound(self, secret: bytes) -> None:
        """Listen for the clients of a secret if it is new, or if its socket's file was removed."""
        listener = self._listeners.get(secret)
        if listener is None:
            listener = Listener(f"ipc://{socket_path(self._directory, secret)}")
            self._listeners[secret] = listener
        elif os.path.lexists(listener.path):
            return
        else:
            listener.bind_again()
        # An endpoint takes a copy of the socket's options. They are reset afterwards, because the
        # plain endpoint may have to be bound again, too.
        socket = self._router.socket
        plain_bytes_max, socket.maxmsgsize = socket.maxmsgsize, self._frame_bytes_max
        protect_server(socket, secret)
        try:
            self._router.accept_from(listener)
        except OSError:
            os.unlink(listener.path)  # so that the next check binds it again
            raise
        finally:
            socket.curve_server = False
            socket.maxmsgsize = plain_bytes_max

    def _unbind_removed(self, secrets: Sequence[bytes]) -> None:
        now, removed = monotonic(), self._listeners.keys() - secrets
        self._removed_at = {secret: self._removed_at.get(secret, now) for secret in removed}
        for secret in removed:
            if now >= self._removed_at[secret] + UNBIND_AFTER_S:
                listener = self._listeners.pop(secret)
                self._router.unbind(listener)
                listener.close()

    def close(self) -> None:
        self._authenticator.close()
        for listener in self._listeners.values():
            listener.close()
