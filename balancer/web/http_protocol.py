"""One HTTP/1 connection: answer its requests in order, and end it without losing a response.

uvicorn's protocol class is not used, because it resets a client that still sends after its
refusal, sends chunks to HTTP/1.0 clients, and has no limits for heads and slow clients.

A client that still sends can read its refusal: the rest of its request is dropped for up to 30 s,
and then the connection is closed.

A client that closes only its sending half gets its response. Inside a body with a
``Content-Length``, only a write tells that from a full close. The application then learns of the
close after its next part, or after about a minute.
"""

import asyncio
import os
import socket
import struct
from collections import deque
from contextlib import suppress
from time import monotonic
from typing import Any

from balancer.net.listener import set_keepalive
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
from balancer.wire.http_messages import HttpRequest

SEND_BUFFER_BYTES = 256 * 1024
PROGRESS_BYTES = 1024
"""Less than this does not count as progress, so that a byte now and then gains no time."""
_RESPONSE_PREFIX = b"HTTP/1.1 "


class HttpProtocol(asyncio.Protocol):
    """An HTTP connection of a web server. It has no timers, and only notes times.

    If the client hangs up, the task of its request is cancelled.
    """

    refusal = staticmethod(refuse_in_plain_text)
    """Returns the response for an error of the connection."""

    def __init__(self, state: ServerState) -> None:
        self.loop = asyncio.get_running_loop()
        self.state = state
        self.writable: asyncio.Event | None = None
        """An event to wait for while the client has too much unread."""
        self.waiting_since = monotonic()
        """When the client last made progress with a request, or got its last response."""
        self._answer: Handler | Response = state.handler
        self._unanswered: deque[HttpExchange] = deque()
        """The requests whose heads have arrived. Only the first of them is being answered."""
        self._last: HttpExchange | None = None
        """The latest request. It may still arrive although its response is complete."""
        self._last_refusal: Response | None = None
        """The response to ``_last``, if the connection itself has refused it."""
        self._file_sender: FileSender | None = None
        self._closing_since: float | None = None
        self._needs_reset = False
        """A response is incomplete, and a normal close would make it look complete."""
        self._is_paused = self._is_half_closed = False
        self.delivered_bytes = 0
        """How much the client had read at the last check of the limits."""
        self._written_bytes = self._written_ahead_bytes = 0
        self._body_bytes = self._pipelined_bytes = 0

    def connection_made(self, transport: Any) -> None:
        self._transport: asyncio.Transport = transport
        self._socket: socket.socket = transport.get_extra_info("socket")
        self.is_tls = transport.get_extra_info("sslcontext") is not None
        transport.set_write_buffer_limits(PIECE_BYTES)
        with suppress(OSError):  # macOS refuses options after a reset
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
            if self._pipelined_bytes > PIECE_BYTES:  # no sooner, because a pause hides a hang-up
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
        """Keep the connection if the client may still wait for a response, as ``nc -N`` does.

        Only a write shows whether it has closed one direction or both."""
        if self.is_tls or not self._unanswered:  # asyncio cannot keep half of a TLS connection
            return False
        if self._is_in_request() and not self._parser.is_done:
            self._refuse(400, "the connection ended in the middle of the request")
        self._is_half_closed = True
        if len(self._unanswered) == 1 and self._unanswered[0].needs_no_more_bytes:
            return False  # asyncio sends what was written, and closes the connection
        if self._unanswered:
            if self._socket.family != socket.AF_UNIX:  # there, an empty write is enough
                self._write_ahead(self._unanswered[0])
            self._end_if_gone()
        return bool(self._unanswered)

    def _write_ahead(self, exchange: HttpExchange) -> None:
        """Write bytes that come next in any case. A client that has left answers with a reset."""
        if not exchange.is_started:
            self.write(_RESPONSE_PREFIX)
            self._written_ahead_bytes = len(_RESPONSE_PREFIX)
        elif exchange.is_chunked and self._file_sender is None:
            # The size of a chunk may have leading zeros. But some clients take a zero before a
            # normal close for the last chunk.
            exchange.reset_unless_completed()
            self.write(b"0")
        exchange.flush_head()
        with suppress(OSError):  # for when there is nothing to write, or the client leaves later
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
        """Answer the request that is arriving with an error, after those before it. Then close."""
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
        """Go on to the next request, or close."""
        self.waiting_since = monotonic()
        if not self._unanswered.popleft().keeps_alive:
            self._close()
        elif self._unanswered:
            self.loop.call_soon(self._begin_first)  # other connections get their turn
        elif self._is_half_closed:
            self._close()
        self.resume_reading()

    def abort_response(self) -> None:
        """Send what was written, and end the connection so that the response is incomplete."""
        if self._unanswered:
            first = self._unanswered[0]
            first.flush_head()
            if first.is_chunked and first.needs_reset:
                self.write(b"1")  # the zero is not the last chunk, even if a tunnel hides the reset
        self._close()

    # --- closing --------------------------------------------------------------------------------

    def shutdown(self) -> None:
        """Close after the current response, because the server stops."""
        if self._unanswered:
            self._unanswered[0].keeps_alive = False
        else:
            self._close_transport()

    def set_reset_on_close(self, resets: bool) -> None:
        """Choose how the kernel ends the connection. That also holds if this process is killed."""
        with suppress(OSError):
            linger = struct.pack("ii", resets, 0)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)

    def _close(self) -> None:
        """Close once the client has stopped sending, and drop what it sends until then.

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
        if not self._transport.is_closing():  # asyncio cannot abort TLS after a second close
            self._transport.close()

    def _end_if_gone(self) -> None:
        """End the connection if the kernel knows that the client reads no more."""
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
        if self._transport.get_write_buffer_size():  # the end of a response is lost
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
