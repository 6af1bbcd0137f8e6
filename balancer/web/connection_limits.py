"""Run a web server with limits for each connection.

The limits keep clients that open many connections, send slowly or read slowly from blocking others.
They use parts of uvicorn that are not public, so pyproject.toml bounds its version.
"""

import asyncio
import contextlib
import socket
from collections import deque
from collections.abc import Iterator
from functools import partial
from typing import Any

import httptools
import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol, RequestResponseCycle

from balancer.web.access import Access
from balancer.web.guards import HEAD_BYTES_MAX
from balancer.web.tls_acceptor import TlsAcceptor

IDLE_BEFORE_EVICTION_S = 0.5
"""A connection that has waited for its request for less than this is not closed for a newer one."""
SEND_BUFFER_BYTES = 256 * 1024


class ResponseAborted(Exception):
    """Raised by an application to end a response that has begun, so that the client sees it as
    incomplete."""


class Server(uvicorn.Server):
    """A uvicorn server for one ASGI application. It runs until its task is cancelled or the process
    is killed."""

    def __init__(self, app: ASGIApp, protocol: "type[LimitedProtocol]", **options: Any) -> None:
        """Configure uvicorn with this protocol class. ``options`` are passed to
        ``uvicorn.Config``."""
        config = uvicorn.Config(
            app,
            http=protocol,
            ws="none",
            lifespan="off",
            log_config=None,
            log_level="error",
            access_log=False,
            proxy_headers=False,
            server_header=False,
            **options,
        )
        super().__init__(config)
        self._protocol = protocol

    async def serve_at(self, listener: socket.socket, access: Access) -> None:
        """Serve the clients of this socket, with TLS if there is a certificate."""
        if access.certificate is None:
            await self.serve([listener])
            return
        new_protocol = partial(self._protocol, self.config, self.server_state, {})
        close_timeout_s = self._protocol.stalled_reader_timeout_s
        acceptor = TlsAcceptor(access.certificate, new_protocol, access.log, close_timeout_s)
        async with asyncio.TaskGroup() as group:
            accepting = group.create_task(acceptor.run(listener))
            await self.serve([])
            accepting.cancel()

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Install no signal handlers: the launcher decides when the process ends."""
        yield


class LimitedProtocol(HttpToolsProtocol):
    """One HTTP connection with a request timeout and a timeout for clients that stop reading.

    Above ``connections_max``, the connection that has waited longest for its request is closed.
    Browsers send their request immediately, and a connection is never closed for a newer one while
    its request is answered.
    """

    connections_max = 200
    request_timeout_s = 5.0
    """Limit for receiving a whole request, counted from the start of the connection. For later
    requests on the same connection it counts from their first byte."""

    stalled_reader_timeout_s = 5.0
    """A connection is closed if its client reads nothing for this long while data waits for it."""

    parser: "_Parser"
    _request_timer: asyncio.TimerHandle | None = None
    _stalled_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self.parser = _Parser(self)
        self._unanswered: deque[RequestResponseCycle] = deque()
        """The requests whose heads have arrived. Only the first of them is being answered."""
        self._head_bytes: int | None = 0
        """How much of the next head has arrived; None while a body arrives."""
        self._idle_since: float | None = self.loop.time()
        self._socket: socket.socket = transport.get_extra_info("socket")
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
        # uvicorn writes head and body separately, and asyncio sets this option only on Linux.
        with contextlib.suppress(OSError):  # macOS refuses it after a reset
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if len(self.connections) > self.connections_max:
            self._close_one_connection()
        self._start_request_timer()

    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_timers()
        self._end_requests()
        super().connection_lost(exc)

    # --- requests -------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        if self._head_bytes is not None:
            self._head_bytes += len(data)
        super().data_received(data)
        if self._head_bytes is not None and self._head_bytes > HEAD_BYTES_MAX:
            self.send_400_response("The request head is too long.")
        if self._unanswered and not self._unanswered[0].more_body:
            self._on_request_received()
        else:
            self._start_request_timer()

    def on_headers_complete(self) -> None:
        if self.parser.has_offer():
            return
        super().on_headers_complete()
        self.headers = []  # or the fields after a body in chunks would be added to its head
        self._head_bytes = None
        self._unanswered.append(self.cycle)

    def on_message_complete(self) -> None:
        if self.parser.has_offer():
            return
        super().on_message_complete()
        self._head_bytes = 0

    def send_400_response(self, msg: str) -> None:
        """Answer invalid HTTP with 400, and end the open requests of the connection."""
        is_response_begun = bool(self._unanswered) and self._unanswered[0].response_started
        self._end_requests()
        if is_response_begun:
            self.transport.close()
        else:
            super().send_400_response(msg)

    def on_response_complete(self) -> None:
        self._unanswered.popleft()
        if not self._unanswered:
            self._idle_since = self.loop.time()
        super().on_response_complete()

    def _end_requests(self) -> None:
        """Tell the application that the client no longer waits for its answers."""
        for cycle in self._unanswered:
            cycle.disconnected = True
            cycle.message_event.set()

    # --- timers and limits -----------------------------------------------------------------------

    def pause_writing(self) -> None:
        super().pause_writing()
        self._stalled_timer = self.loop.call_later(self.stalled_reader_timeout_s, self._abort)

    def resume_writing(self) -> None:
        super().resume_writing()
        if self._stalled_timer is not None:
            self._stalled_timer.cancel()

    def _start_request_timer(self) -> None:
        """Start the timeout for receiving a request, unless it runs already. Partial data does not
        restart it, so a client that sends one byte at a time gains no time."""
        if self._request_timer is None and not self.transport.is_closing():
            self._request_timer = self.loop.call_later(self.request_timeout_s, self._abort)

    def _on_request_received(self) -> None:
        if self._request_timer is not None:
            self._request_timer.cancel()
            self._request_timer = None
        self._idle_since = None

    def _close_one_connection(self) -> None:
        now = self.loop.time()
        idle: list[Any] = [one for one in self.connections if one._idle_since is not None]  # type: ignore[union-attr]
        oldest = min(idle, key=lambda one: one._idle_since)
        if now - oldest._idle_since >= IDLE_BEFORE_EVICTION_S:
            self.connections.discard(oldest)
            oldest._abort()
        else:
            self.refuse_connection()

    def refuse_connection(self) -> None:
        """End this new connection, because all others are in use."""
        self.connections.discard(self)
        self._abort()

    def _abort(self) -> None:
        if self.scheme == "https" and self.transport.is_closing():
            # asyncio cannot abort a TLS transport that was closed twice.
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
        else:
            self.transport.abort()

    def _stop_timers(self) -> None:
        for timer in (self._request_timer, self._stalled_timer):
            if timer is not None:
                timer.cancel()


class _Parser(httptools.HttpRequestParser):
    """An HTTP parser that ignores a client's offer to upgrade to another protocol, such as HTTP/2.

    httptools ends a request with such an offer after its head. So a new parser reads the head again
    without the offer, and then the body.
    """

    def __init__(self, protocol: LimitedProtocol) -> None:
        super().__init__(protocol)
        self.set_dangerous_leniencies(lenient_data_after_close=True)  # as uvicorn does
        self._protocol = protocol

    def has_offer(self) -> bool:
        return self.should_upgrade() and self.get_method() != b"CONNECT"

    def feed_data(self, data: Any) -> None:
        parser, protocol = self, self._protocol
        while True:
            try:
                return httptools.HttpRequestParser.feed_data(parser, data)
            except httptools.HttpParserUpgrade as upgrade:
                if not parser.has_offer():
                    raise
                version = parser.get_http_version().encode()
                lines = [b"%b %b HTTP/%b" % (parser.get_method(), protocol.url, version)]
                lines += [b"%b: %b" % one for one in protocol.headers if one[0] != b"upgrade"]
                data = b"\r\n".join([*lines, b"", data[upgrade.args[0] :]])
                parser = protocol.parser = _Parser(protocol)
