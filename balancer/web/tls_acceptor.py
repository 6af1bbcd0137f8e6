"""Run the TLS handshakes of new connections, with limits for their number and duration.

The HTTP server sees a connection only after its handshake, so the server's limits do not cover
unfinished handshakes. At most HANDSHAKES_MAX of them are open at once, or a third of the limit of
open files if that is less. When that many are open, we find the client host that has the most open
handshakes, and end its oldest handshake as soon as that is AGE_BEFORE_EVICTION_S old. New clients
wait until then.
"""

import asyncio
import socket
import ssl
from asyncio import sslproto
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from balancer.protocol.net.handshake_limit import HandshakeLimit
from balancer.protocol.net.keys.certificate import Certificate
from balancer.web.access import WarningLog

HANDSHAKES_MAX = 4000
HANDSHAKE_TIMEOUT_S = 30.0
AGE_BEFORE_EVICTION_S = 5.0
"""A handshake must be this old before it is ended to make room for a new one. So in a burst of
clients, the later ones only wait and none is disconnected."""
PAUSE_S = 0.02

TOO_SLOW = f"it did not complete its TLS handshake within {HANDSHAKE_TIMEOUT_S:g} s"
TOO_MANY = "too many TLS handshakes are in progress, and this client's host has the most of them"
FAILED = (
    "its TLS handshake failed: the client must trust the server's certificate, and use TLS 1.2 or "
    "later"
)
NO_TLS = "this address needs TLS: write https:// in the URL"
_NO_TLS_RESPONSE = (
    "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n"
    f"content-length: {len(NO_TLS) + 1}\r\n\r\n{NO_TLS}\n"
).encode()
_HANDSHAKE_RECORD = b"\x16"
_READ_BYTES = 64 * 1024
_TLS_BUFFER_BYTES = 32 * 1024
_CLOSE_TIMEOUT_S = 24 * 3600.0
"""How long asyncio waits for a TLS connection to close. Its default would cut off the end of a slow
download, so this is practically unlimited. ``LimitedProtocol`` ends stalled connections."""


@dataclass
class TlsAcceptor:
    """Runs TLS handshakes within limits, and passes each connection on to a new HTTP protocol."""

    certificate: Certificate
    new_protocol: Callable[[], asyncio.Protocol]
    warnings: WarningLog
    descriptors_max: int

    def __post_init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._handshakes = HandshakeLimit[asyncio.Task[None]](
            min(HANDSHAKES_MAX, self.descriptors_max)
        )
        # By default asyncio gives each TLS connection a buffer of 256 KiB, which adds up to a GiB
        # in a burst of 4000 clients.
        sslproto.SSLProtocol.max_size = _TLS_BUFFER_BYTES

    async def add(self, connection: socket.socket, host: str) -> None:
        """Start the handshake of a new connection, as soon as there is room for it."""
        while self._handshakes.is_full:
            await self._make_room()
        task = asyncio.create_task(self._connect(connection, host))
        self._handshakes.add(task, host, self._loop.time())
        task.add_done_callback(self._handshakes.remove)

    async def _make_room(self) -> None:
        """Find the client host that has the most open handshakes, and end its oldest handshake if
        that is at least AGE_BEFORE_EVICTION_S old. In any case, wait briefly for that handshake to
        finish."""
        oldest = self._handshakes.next_to_evict()
        if oldest in self._handshakes.older_than(AGE_BEFORE_EVICTION_S, self._loop.time()):
            self.warnings.refused(self._handshakes.remove(oldest), TOO_MANY)
            oldest.cancel()
        await asyncio.wait([oldest], timeout=PAUSE_S)

    async def _connect(self, connection: socket.socket, host: str) -> None:
        with connection, suppress(OSError):
            try:
                async with asyncio.timeout(HANDSHAKE_TIMEOUT_S):
                    first_byte = await self._peek(connection)
                    if first_byte == _HANDSHAKE_RECORD:
                        await self._shake_hands(socket.socket(fileno=connection.detach()))
                    elif first_byte:
                        self.warnings.refused(host, NO_TLS)
                        await self._refuse_plain_request(connection)
            except TimeoutError:
                self.warnings.refused(host, TOO_SLOW)
            except ssl.SSLError:
                self.warnings.refused(host, FAILED)

    async def _peek(self, connection: socket.socket) -> bytes:
        """Wait for the client's first byte and return it, but leave it unread. Return empty bytes
        if the client has left."""
        await until_readable(connection)
        return connection.recv(1, socket.MSG_PEEK)

    async def _shake_hands(self, connection: socket.socket) -> None:
        """Let asyncio run the TLS handshake with the current certificate. From then on, asyncio
        owns the connection."""
        try:
            self.certificate.refresh()
        except ValueError as error:
            self.warnings.warn("the previous certificate stays in use", str(error))
        await self._loop.connect_accepted_socket(
            self.new_protocol,
            connection,
            ssl=self.certificate.context,
            ssl_shutdown_timeout=_CLOSE_TIMEOUT_S,
        )

    async def _refuse_plain_request(self, connection: socket.socket) -> None:
        connection.send(_NO_TLS_RESPONSE)
        connection.shutdown(socket.SHUT_WR)
        # Closing with unread data could reset the connection before the client has the response.
        while await self._loop.sock_recv(connection, _READ_BYTES):
            await asyncio.sleep(PAUSE_S)


async def until_readable(source: socket.socket) -> None:
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(source, is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(source)
