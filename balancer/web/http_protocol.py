"""One HTTP/1 connection: answer its requests in order, and end it without losing a response.

uvicorn's protocol class is not used, because it resets the connection of a client that keeps
sending after an error response, uses chunked encoding for HTTP/1.0 clients, and has no limits for
slow clients or for the size of a request's head.

If a request is refused while its client is still sending, closing at once could make the client
lose the refusal. So the rest of the request is read and discarded for up to 30 s, and only then is
the connection closed.

A client may close only its sending direction and still wait for its response. To the server this
looks the same as a client that has left, until a write fails. So the server writes a few bytes of
the response early. That is impossible in the middle of a body with a ``Content-Length``: the
application then learns that the client has left after it sends its next part, or after about a
minute.
"""

import asyncio
import os
import socket
import struct
from collections import deque
from contextlib import suppress
from time import monotonic
from typing import Any

from balancer.protocol.net.listener import set_keepalive
from balancer.protocol.wire.http_messages import HttpRequest
from balancer.web.file_sender import FileSender
from balancer.web.guards import refuse_in_plain_text
from balancer.web.http_exchange import (
    PIECE_BYTES,
    Handler,
    HttpExchange,
    RawHeaders,
    Response,
    ResponseAborted,
    ServerState,
)
from balancer.web.inline_task import InlineTask
from balancer.web.request_parser import InvalidHttp, RequestParser
from balancer.web.tls_acceptor import PAUSE_S

SEND_BUFFER_BYTES = 256 * 1024
PROGRESS_BYTES = 1024
"""A client must send or read this many bytes for that to count as progress. Otherwise it could keep
a connection open for ever with a single byte now and then."""
_RESPONSE_PREFIX = b"HTTP/1.1 "


class HttpProtocol(asyncio.Protocol):
    """An HTTP connection of a web server. It sets no timers: it only records when its client made
    progress, and the subclass ``LimitedProtocol`` enforces the time limits.

    If the client hangs up, the task of its request is cancelled.
    """

    refusal = staticmethod(refuse_in_plain_text)
    """The function that builds the response for an error that the connection itself detects, such
    as invalid HTTP."""

    def __init__(self, state: ServerState) -> None:
        self.loop = asyncio.get_running_loop()
        self.state = state
        self.writable: asyncio.Event | None = None
        """None while writing is allowed. While too much data is waiting for the client, an event
        that is set when writing may go on."""
        self.waiting_since = monotonic()
        """The time from which the limits for a slow or idle client count. It is reset when the
        client makes progress or gets a response, and while it is not the client's turn to send."""
        self._answer: Handler | Response = state.handler
        self._unanswered: deque[HttpExchange] = deque()
        """The requests whose heads have arrived and whose responses are not complete, oldest first.
        Only the first is being answered."""
        self._last: HttpExchange | None = None
        """The latest request. Its body may still be arriving although its response is complete."""
        self._last_refusal: Response | None = None
        """The error response for ``_last``, if the connection itself has refused that request."""
        self._file_sender: FileSender | None = None
        self._closing_since: float | None = None
        self._needs_reset = False
        """True if a response was cut off, and a normal close would make it look complete. The
        connection must then end with a TCP reset."""
        self._is_paused = self._is_half_closed = False
        self.delivered_bytes = 0
        """How many bytes had been delivered to the client when the time limits were last checked.
        While more data waits, it is raised only in steps of at least PROGRESS_BYTES."""
        self._written_bytes = self._written_ahead_bytes = 0
        self._body_bytes = self._pipelined_bytes = 0

    def connection_made(self, transport: Any) -> None:
        self._transport: asyncio.Transport = transport
        self._socket: socket.socket = transport.get_extra_info("socket")
        self.is_tls = transport.get_extra_info("sslcontext") is not None
        transport.set_write_buffer_limits(PIECE_BYTES)
        with suppress(OSError):  # macOS refuses to set options after a reset by the client
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        name = transport.get_extra_info("sockname")
        self._template = HttpRequest(
            method="GET",
            raw_path=b"/",
            query_string=b"",
            http_version="1.1",
            scheme="https" if self.is_tls else "http",
            client=_host_and_port(transport.get_extra_info("peername")),
            server=(name, None) if isinstance(name, str) else _host_and_port(name),
            headers=[],
        )
        self._parser = RequestParser(self._template, self._on_request)
        self.state.connections.add(self)

    def connection_lost(self, exc: Exception | None) -> None:
        self.state.connections.discard(self)
        self._cancel_requests()
        self.resume_writing()

    # --- reading --------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        parser = self._parser
        if parser.is_done:
            self.waiting_since = monotonic()
            return
        was_in_head = parser.is_in_head
        try:
            parser.feed(data)
        except InvalidHttp as error:
            self._refuse(error.status, str(error))
            self._begin_first()
            return
        if parser.is_in_head and not was_in_head and self._last is not None:
            self.waiting_since = monotonic()
        if self._last is not None and not self._last.is_received:
            self._note_body(self._last, len(data))
        if len(self._unanswered) > 1:
            self._pipelined_bytes += len(data)
            # The client is pipelining: it sends further requests before it has its response. Pause
            # reading only when these requests pile up, because a paused connection does not notice
            # that its client hangs up.
            if self._pipelined_bytes > PIECE_BYTES:
                self._pause_reading()
        else:
            self._pipelined_bytes = 0
        self._begin_first()

    def _note_body(self, exchange: HttpExchange, size_bytes: int) -> None:
        self._body_bytes += size_bytes
        if self._body_bytes >= PROGRESS_BYTES:
            self._body_bytes = 0
            self.waiting_since = monotonic()
        if len(exchange.unread) > PIECE_BYTES:
            self._pause_reading()

    def _on_request(self, request: HttpRequest, headers: RawHeaders, keeps: bool) -> HttpExchange:
        self.waiting_since = monotonic()
        self._last = HttpExchange(self, request, headers, keeps)
        self._unanswered.append(self._last)
        return self._last

    def _pause_reading(self) -> None:
        if not self._is_paused:
            self._is_paused = True
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        if self._is_paused and len(self._unanswered) <= 1:
            self._is_paused = False
            self.waiting_since = monotonic()
            self._transport.resume_reading()

    def eof_received(self) -> bool:
        """Handle the end of the client's data. Return True to keep the connection open.

        The client may have left. But it may also have closed only its sending direction and still
        wait for a response, as ``nc -N`` does. Only a write shows which of the two has happened.
        """
        if self.is_tls or not self._unanswered:  # asyncio has no half-closed TLS connections
            return False
        if self._is_in_request() and not self._parser.is_done:
            self._refuse(400, "the connection ended in the middle of the request")
        self._is_half_closed = True
        if len(self._unanswered) == 1 and self._unanswered[0].needs_no_more_bytes:
            return False  # asyncio sends what was written, and closes the connection
        if self._unanswered:
            # Over TCP, real bytes must be sent to find out whether the client has left. On a Unix
            # socket, the empty write in ``_end_if_gone`` is enough.
            if self._socket.family != socket.AF_UNIX:
                self._write_ahead(self._unanswered[0])
            self._end_if_gone()
        return bool(self._unanswered)

    def _write_ahead(self, exchange: HttpExchange) -> None:
        """Test whether the client is still there, by sending now a few bytes with which the
        response would continue in any case. If the client has left, its operating system answers
        with a TCP reset."""
        if not exchange.is_started:
            self.write(_RESPONSE_PREFIX)
            self._written_ahead_bytes = len(_RESPONSE_PREFIX)
        elif exchange.is_chunked and self._file_sender is None:
            # In chunked encoding, the size of the next chunk may have leading zeros, so a "0" can
            # be sent now. But if a normal close followed, some clients would read the "0" as the
            # empty chunk that ends the body. So if the response stays incomplete, the connection
            # must end with a TCP reset.
            exchange.reset_unless_completed()
            self.write(b"0")
        exchange.flush_head()
        # TCP keepalive covers the cases in which there was nothing to write, or in which the client
        # leaves only later.
        with suppress(OSError):
            set_keepalive(self._socket)

    def _is_in_request(self) -> bool:
        return self._parser.is_in_head or (self._last is not None and not self._last.is_received)

    # --- responding -----------------------------------------------------------------------------

    def _begin_first(self) -> None:
        if self._unanswered and (first := self._unanswered[0]).task is None:
            answer = (first is self._last and self._last_refusal) or self._answer
            first.task = InlineTask(first.run(answer))
            first.task.step()

    def _refuse(self, status: int, error: str, headers: RawHeaders | None = None) -> None:
        self._refuse_with(self.refusal(status, error, headers))

    def _refuse_with(self, refusal: Response) -> None:
        """Answer the request that is still arriving with an error, once the earlier requests are
        answered. Then close the connection. If the request's response has already begun, abort that
        response instead."""
        self._parser.is_done = True
        request = self._template
        if (last := self._last) is not None and not last.is_received:
            if last.is_started:
                self.abort_response()
                return
            request = last.request
            self._unanswered.pop().cancel()
        self._last = HttpExchange(self, request, {}, keeps_alive=False)
        self._last_refusal = refusal
        self._unanswered.append(self._last)
        self.loop.call_soon(self._begin_first)

    def write(self, data: bytes | memoryview) -> None:
        if self._written_ahead_bytes:
            data = data[self._written_ahead_bytes :]
            self._written_ahead_bytes = 0
        if not self._transport.is_closing():
            self._written_bytes += len(data)
            self._transport.write(data)

    async def send_file(self, sender: FileSender) -> None:
        self._file_sender = sender
        self._written_bytes += sender.unsent_bytes
        try:
            while self._transport.get_write_buffer_size() or self._transport.is_closing():
                await asyncio.sleep(PAUSE_S)
            await sender.send(self._socket.fileno())
        finally:
            self._written_bytes -= sender.unsent_bytes
            self._file_sender = None
        if not sender.last_byte:
            raise ResponseAborted

    def pause_writing(self) -> None:
        self.writable = asyncio.Event()

    def resume_writing(self) -> None:
        if self.writable is not None:
            self.writable.set()
            self.writable = None

    def finish_response(self) -> None:
        """After a complete response, begin the next request, or close the connection if it is not
        to be kept."""
        self.waiting_since = monotonic()
        if not self._unanswered.popleft().keeps_alive:
            self._close()
        elif self._unanswered:
            # Begin the next request in a later iteration of the event loop, so that other
            # connections are served in between.
            self.loop.call_soon(self._begin_first)
        elif self._is_half_closed:
            self._close()
        self.resume_reading()

    def abort_response(self) -> None:
        """Send what was written so far, and end the connection in a way that shows the client that
        the response is incomplete."""
        if self._unanswered:
            first = self._unanswered[0]
            first.flush_head()
            if first.is_chunked and first.needs_reset:
                # ``_write_ahead`` has sent a "0", which alone could mean the last chunk. Make it
                # "01", so that the response is incomplete even if a tunnel hides the reset.
                self.write(b"1")
        self._close()

    # --- closing --------------------------------------------------------------------------------

    def shutdown(self) -> None:
        """Close after the current response, because the server stops."""
        if self._unanswered:
            self._unanswered[0].keeps_alive = False
        else:
            self._close_transport()

    def set_reset_on_close(self, resets: bool) -> None:
        """Choose whether closing the socket sends a TCP reset or a normal end. The kernel applies
        this choice even if this process is killed."""
        with suppress(OSError):
            linger = struct.pack("ii", resets, 0)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)

    def _close(self) -> None:
        """Close the connection once the client has stopped sending. Discard what it sends until
        then.

        A socket that is closed with unread data resets its connection, and the client may then
        lose the response (RFC 9112, 9.6).
        """
        is_silent = not self._is_in_request() and (self._parser.is_done or self.is_tls)
        self._parser.is_done = True
        self._closing_since = self.waiting_since = monotonic()
        self._cancel_requests()
        self.resume_reading()
        if self._needs_reset:
            return
        if is_silent or self._is_half_closed:
            self._close_transport()
        elif not self.is_tls and not self._transport.is_closing():
            with suppress(OSError):
                self._transport.write_eof()

    def _close_transport(self) -> None:
        # Never close twice: after a second close, asyncio cannot abort a TLS connection.
        if not self._transport.is_closing():
            self._transport.close()

    def _end_if_gone(self) -> None:
        """End the connection if the kernel knows that the client has left. An empty write fails in
        that case."""
        try:
            os.write(self._socket.fileno(), b"")
        except BlockingIOError:
            pass
        except OSError:
            self.drop()

    def drop(self) -> None:
        """End the connection at once."""
        self.state.connections.discard(self)
        self._cancel_requests()
        if self._transport.get_write_buffer_size():
            # The end of a response is unsent and will be lost. A reset tells the client so.
            self.set_reset_on_close(True)
        self._transport.abort()

    def _cancel_requests(self) -> None:
        self._parser.is_done = True
        while self._unanswered:
            exchange = self._unanswered.pop()
            self._needs_reset |= exchange.needs_reset
            exchange.cancel()


def _host_and_port(address: object) -> tuple[str, int] | None:
    return (address[0], address[1]) if isinstance(address, tuple) else None
