"""Run a web server with limits for each connection.

The limits keep clients that open many connections, send slowly or read slowly from blocking others.
"""

import asyncio
import heapq
import socket
from collections.abc import Callable
from email.utils import formatdate
from time import monotonic
from typing import Any

from balancer.protocol.net.delivery import queued_bytes
from balancer.system.process.descriptor_limit import raise_descriptor_limit
from balancer.web.access import UNIX_PEER, Access
from balancer.web.http_exchange import Handler, ServerState
from balancer.web.http_protocol import PROGRESS_BYTES, HttpProtocol
from balancer.web.tls_acceptor import PAUSE_S, TlsAcceptor, until_readable

CHECK_INTERVAL_S = 0.3
LAST_REQUEST_S = 1.0
"""The time after which a stopping server closes the remaining connections. Connections whose
clients are still reading a response stay open longer."""
IDLE_BEFORE_EVICTION_S = 0.5
"""When the server is full, it closes idle connections to make room for new ones. A connection
counts as idle once it has waited this long for its client."""
ACCEPTED_PER_TURN = 64
_RETRY = {b"retry-after": b"1"}


class HttpServer:
    """An HTTP server that passes every request to one handler, and limits its connections."""

    def __init__(self, handler: Handler, protocol: type[LimitedProtocol]) -> None:
        self.state = ServerState(handler)
        self._protocol = protocol
        self._connections = self.state.connections
        self._connecting: set[asyncio.Task[None]] = set()
        self._must_stop = asyncio.Event()
        self._must_not_accept = asyncio.Event()
        # A third of the process's file descriptors is for connections, a third for TLS handshakes,
        # and a third for files and for the connections to the cluster.
        self._fd_share = raise_descriptor_limit() // 3
        self._connections_max = min(protocol.connections_max, self._fd_share)

    async def serve_at(self, listener: socket.socket, access: Access) -> None:
        """Serve the clients that connect to ``listener``, with TLS if there is a certificate.

        Return after ``stop`` was called and all connections have ended.
        """
        async with asyncio.TaskGroup() as group:
            checking = group.create_task(self._check_periodically())
            accepting = group.create_task(self._accept(listener, access))
            accepting.add_done_callback(lambda _: listener.close())
            await self._must_not_accept.wait()
            accepting.cancel()
            for connection in () if self._must_stop.is_set() else list(self._connections):
                connection.shutdown()
            await self._must_stop.wait()
            await self._end_connections()
            checking.cancel()

    def stop_accepting(self) -> None:
        """Take no new connections, and close each open one after its response."""
        self._must_not_accept.set()

    def stop(self) -> None:
        self._must_not_accept.set()
        self._must_stop.set()

    def check_limits(self) -> None:
        """End the connections that have passed a time limit, and idle ones if there are too
        many."""
        now = monotonic()
        for connection in list(self._connections):
            connection.check_limits(now)
        self._evict_excess()

    async def _check_periodically(self) -> None:
        while True:
            self.state.date_line = b"date: %b\r\n" % formatdate(usegmt=True).encode()
            self.check_limits()
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def _end_connections(self) -> None:
        clock = asyncio.get_running_loop().time
        waits_until = clock() + LAST_REQUEST_S
        for connection in list(self._connections):
            connection.shutdown()
        while self._connections:
            await asyncio.sleep(PAUSE_S)
            for connection in list(self._connections) if clock() >= waits_until else ():
                if not connection.is_downloading():
                    connection.drop()

    async def _accept(self, listener: socket.socket, access: Access) -> None:
        """Accept connections. While there is no room, they wait in the kernel's backlog."""
        loop = asyncio.get_running_loop()
        warnings = access.log
        tls = None
        if access.certificate is not None:
            tls = TlsAcceptor(access.certificate, self._new_protocol, warnings, self._fd_share)
        listener.setblocking(False)
        while True:
            await self._wait_for_room()
            try:
                connection, peer = listener.accept()
            except BlockingIOError:
                # asyncio's sock_accept is not used, because a cancel could lose a connection.
                await until_readable(listener)
                continue
            except OSError as error:
                warnings.warn("cannot accept a client", str(error))
                await asyncio.sleep(PAUSE_S)
                continue
            connection.setblocking(False)
            if tls is not None:
                await tls.add(connection, peer[0] if isinstance(peer, tuple) else UNIX_PEER)
            else:
                self._connecting.add(task := loop.create_task(self._connect(connection)))
                task.add_done_callback(self._connecting.discard)

    async def _connect(self, connection: socket.socket) -> None:
        await asyncio.get_running_loop().connect_accepted_socket(self._new_protocol, connection)

    async def _wait_for_room(self) -> None:
        """Wait until another connection may be accepted.

        The server accepts a quarter more connections than its limit, so that it can answer the
        extra clients with a 503.
        """
        if len(self._connecting) >= ACCEPTED_PER_TURN:
            await asyncio.wait(self._connecting)
        while len(self._connections) + len(self._connecting) > self._connections_max * 1.25:
            await asyncio.sleep(PAUSE_S)

    def _new_protocol(self) -> LimitedProtocol:
        protocol = self._protocol(self.state)
        protocol.on_connected = self._admit
        return protocol

    def _admit(self, protocol: LimitedProtocol) -> None:
        if not self._evict_excess():
            protocol.refuse_request(self._full_text())

    def _evict_excess(self) -> bool:
        """If there are too many connections, close those that have waited longest for their
        clients. Return False if too few are idle to get back to the limit."""
        excess = len(self._connections) - self._connections_max
        if excess <= 0:
            return True
        limit = monotonic() - IDLE_BEFORE_EVICTION_S
        idle = [one for one in self._connections if one.is_idle_since(limit)]
        for connection in heapq.nsmallest(excess, idle, key=lambda one: one.waiting_since):
            connection.evict(self._full_text())
        return len(idle) >= excess

    def _full_text(self) -> str:
        text = f"{self._connections_max} connections are in use: try again later"
        is_short = self._connections_max < self._protocol.connections_max
        return f"{text}, or raise the server's limit of open files" if is_short else text


class LimitedProtocol(HttpProtocol):
    """One HTTP connection that ends if its client makes no progress. The server calls
    ``check_limits`` periodically, so a request costs no timer."""

    connections_max = 200
    request_timeout_s = 5.0
    """How long a client may take to send the head of a request (its request line and headers), and
    then each KiB of its body."""
    stalled_reader_timeout_s = 5.0
    """A connection is closed if response data is waiting for its client, and the client reads less
    than a KiB in this time."""
    keep_alive_s = 5.0
    closing_silence_s = 5.0
    closing_timeout_s = 30.0
    """A closing connection discards what its client still sends. It ends when the client has sent
    nothing for ``closing_silence_s``, and after ``closing_timeout_s`` at the latest."""

    on_connected: Callable[[LimitedProtocol], None] | None = None

    _stalled_since: float | None = None

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        if self.on_connected is not None:
            self.on_connected(self)

    def refuse_request(self, error: str) -> None:
        """Make this new connection answer its first request with a 503, and then close."""
        self._answer = self.refusal(503, error, _RETRY | {b"connection": b"close"})

    def is_idle_since(self, time: float) -> bool:
        """Return True if the connection is waiting for its client to send something, and the client
        has made no progress since ``time``."""
        return self.waiting_since <= time and self._is_clients_turn()

    def evict(self, error: str) -> None:
        """Close the connection to make room for a newer one. The client gets a 503 if it is in the
        middle of a request, or has not sent any request yet."""
        self.state.connections.discard(self)
        if self._closing_since is None and (self._last is None or self._is_in_request()):
            self._refuse(503, error, _RETRY)
        # Drop the connection only in the next iteration of the event loop, after the 503 has been
        # written.
        self.loop.call_soon(self.drop)

    def is_downloading(self) -> bool:
        """Return True if the client has not read all that the application has sent."""
        is_writing = bool(self._unanswered) and self._unanswered[0].has_more_pieces
        return is_writing or self._check_reader(monotonic())

    def shutdown(self) -> None:
        is_idle = not self._unanswered and not self.is_downloading()
        super().shutdown()
        if is_idle:
            # A normal close of a TLS connection waits for the client to confirm it. An idle client
            # is not reading, so waiting for it would delay the server's shutdown.
            self.drop()

    def check_limits(self, now: float) -> None:
        """End the connection if it is above one of its time limits."""
        if self._unanswered:
            first = self._unanswered[0]
            if first.is_started and first.is_revoked is not None and first.is_revoked():
                return self.abort_response()
            is_quiet = not (first.unsent_head or self._is_half_closed)
            if is_quiet and first.is_received and self.delivered_bytes == self._written_bytes:
                # The client has read everything and is waiting for the handler, so no limit
                # applies. Returning early keeps the check cheap for thousands of silent streams.
                return
            first.flush_head()
        if self._is_half_closed:
            self._end_if_gone()
        if self.delivered_bytes != self._written_bytes and self._check_reader(now):
            return
        waited_s = now - self.waiting_since
        if self._needs_reset:
            self.drop()
        elif self._closing_since is not None:
            is_late = now - self._closing_since >= self.closing_timeout_s
            if is_late or waited_s >= self.closing_silence_s:
                self._close_transport()
                self.drop()
        elif not self._is_clients_turn():
            self.waiting_since = now
        elif self._is_in_request():
            if waited_s >= self.request_timeout_s:
                self._refuse(408, self._timeout_text())
        elif waited_s >= (self.keep_alive_s if self._last else self.request_timeout_s):
            self._close()

    def _is_clients_turn(self) -> bool:
        if self.delivered_bytes != self._written_bytes:
            return False
        if not self._unanswered:
            return True
        first = self._unanswered[0]
        is_held_up = self._is_paused or first.expects_continue or self._parser.is_done
        return not first.is_received and not is_held_up

    def _timeout_text(self) -> str:
        limit = f"{self.request_timeout_s:g} s"
        if self._parser.is_in_head:
            return (
                f"the request line and headers were not complete after {limit}: send them without "
                "pauses"
            )
        return f"less than 1 KiB of the body arrived in {limit}: send it without long pauses"

    def _check_reader(self, now: float) -> bool:
        """Close the connection if its client has stopped reading. Return True if some of the
        written data has not been delivered to the client yet."""
        unsent_bytes = self._transport.get_write_buffer_size()
        if self._file_sender is not None:
            unsent_bytes += self._file_sender.unsent_bytes
        # Over TCP, data in the kernel's send queue has not reached the client, so it counts as
        # unsent. On a Unix socket, data that the kernel has accepted counts as delivered. There the
        # kernel's queue is counted only while we have more to write, because it then shows whether
        # a slow reader makes progress.
        if unsent_bytes or self._socket.family != socket.AF_UNIX:
            unsent_bytes += queued_bytes(self._socket.fileno()) or 0
        delivered_bytes = self._written_bytes - unsent_bytes
        if not unsent_bytes:
            self.delivered_bytes = delivered_bytes
            self._stalled_since = None
            return False
        self.waiting_since = now
        if self._closing_since is not None:
            self._closing_since = now
        if self._stalled_since is None or delivered_bytes - self.delivered_bytes >= PROGRESS_BYTES:
            self.delivered_bytes = delivered_bytes
            self._stalled_since = now
        elif now - self._stalled_since >= self.stalled_reader_timeout_s:
            self.drop()
        return True
