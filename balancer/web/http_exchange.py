"""One HTTP request and its response, as the handler of a web server sees them.

Here a *handler* is the server's function that answers a request (see ``Handler``). The *head* of a
response is its status line and its headers.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from http import HTTPStatus
from typing import Any, Protocol
from urllib.parse import unquote

from balancer.protocol.wire.http_messages import HttpRequest
from balancer.system.text.shortages import describe_shortage
from balancer.web.file_sender import FileSender
from balancer.web.inline_task import InlineTask
from balancer.web.request_parser import RawHeaders as RawHeaders

PIECE_BYTES = 64 * 1024
"""The buffer limit of a connection. Reading pauses while more than this of a request's body waits
for the handler. Writing pauses while more than this of a response is unsent."""
WRITE_BYTES = 256 * 1024
"""A large response is written in pieces of this size, because asyncio copies whatever part of a
write the kernel does not accept at once."""

_PHRASES = {status.value: status.phrase.encode() for status in HTTPStatus}
_STATUS_LINES = {n: b"HTTP/1.1 %d %b\r\n" % (n, _PHRASES.get(n, b"")) for n in range(100, 1000)}
_WITHOUT_BODY = frozenset([*range(100, 200), 204, 304])
_CONTROL = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]")
_TOKEN = re.compile(rb"[-!#$%&'*+.^_`|~0-9A-Za-z]+")
_NOTED_HEADERS = frozenset([b"content-length", b"connection", b"date"])


class ResponseAborted(Exception):
    """Raised by a handler to end a response that has begun, so that the client sees it as
    incomplete. Nothing is logged."""


@dataclass(slots=True)
class Response:
    """A complete HTTP response. ``headers`` has no Content-Length, which is added when the response
    is sent."""

    status: int
    body: bytes
    headers: RawHeaders


def text_response(status: int, text: str, headers: Mapping[bytes, bytes] | None = None) -> Response:
    plain = {b"content-type": b"text/plain; charset=utf-8"}
    return Response(status, text.encode(), {**plain, **(headers or {})})


Handler = Callable[["HttpExchange"], Response | Awaitable[Response | None]]
"""A function that answers one request. It returns the response, or an awaitable that is run in an
``InlineTask``, a faster substitute for an asyncio task. The awaitable returns the response, or None
if it has written the response to the exchange itself."""


@dataclass
class ServerState:
    """What all connections of a server share."""

    handler: Handler
    connections: set[Any] = field(default_factory=set)
    date_line: bytes = b""
    """The encoded Date header for responses. The server updates it several times a second."""


class ExchangeConnection(Protocol):
    """The part of an HTTP connection that an ``HttpExchange`` uses."""

    state: ServerState
    writable: asyncio.Event | None
    is_tls: bool
    delivered_bytes: int

    def write(self, data: bytes | memoryview) -> None: ...
    async def send_file(self, sender: FileSender) -> None: ...
    def resume_reading(self) -> None: ...
    def set_reset_on_close(self, resets: bool) -> None: ...
    def finish_response(self) -> None: ...
    def abort_response(self) -> None: ...


class HttpExchange:
    """One HTTP request and its response. It runs the handler, passes the request's body to the
    handler, and encodes the response for the connection."""

    def __init__(
        self,
        connection: ExchangeConnection,
        request: HttpRequest,
        headers: RawHeaders,
        keeps_alive: bool,
    ) -> None:
        self.connection = connection
        self.request = request
        self.headers = headers
        self.method = request["method"]
        path = request["raw_path"].decode()
        self.path = unquote(path) if "%" in path else path
        self.keeps_alive = keeps_alive
        expects = b"expect" in headers and headers[b"expect"].lower() == b"100-continue"
        self.expects_continue = expects and request["http_version"] == "1.1"
        self.task: InlineTask | None = None
        self.added_lines = b""
        """Encoded header lines that are added to the response, whatever its status."""
        self.is_revoked: Callable[[], object] | None = None
        """If set, a function that returns a true value once the client's token is no longer valid.
        The connection calls it periodically, and then aborts a response that is under way."""
        self.is_received = False
        """True once the whole request has arrived, including its body."""
        self.unread = bytearray()
        """The bytes of the body that have arrived, and that the handler has not taken."""
        self.is_started = False
        """True once the handler has begun the response by calling ``start``."""
        self.is_over = False
        """True if the response is complete, or if nothing more of it can be sent."""
        self.has_more_pieces = False
        """True while the handler has more of the body ready that is not written yet. A stopping
        server waits for such a response."""
        self.is_chunked = False
        self.needs_reset = False
        """True if the connection must end with a TCP reset unless the response is completed. For
        example, if a body has neither a Content-Length nor chunked encoding, the client would take
        a normal close for the end of a complete body."""
        self.unsent_head = b""
        """The encoded status line and headers, while they are held back to be sent in one write
        with the start of the body."""
        self._take_part: Callable[[bytes], None] | None = None
        self._has_body = True
        self._missing_bytes: int | None = None
        self._changed: asyncio.Event | None = None

    async def run(self, answer: Handler | Response) -> None:
        """Run the handler and send its response, or send ``answer`` if it is a response already.

        If the handler fails before its response has begun, send a 500. If it fails later, end the
        connection so that the client sees an incomplete response.
        """
        try:
            result = answer if isinstance(answer, Response) else answer(self)
            response = result if isinstance(result, Response) else await result
            if response is not None:
                self.start(response.status, response.headers.items(), len(response.body))
                await self.write(response.body)
            if self.is_over:
                return
            raise RuntimeError("the handler returned before the end of its response")
        except ResponseAborted:
            pass
        except Exception as error:
            report = {"message": "the web application failed", "exception": error}
            if shortage := describe_shortage(error):
                report = {"message": f"a request has failed ({shortage})"}
            asyncio.get_running_loop().call_exception_handler(report)
        if not self.is_over:
            self.keeps_alive = False
            if self.is_started:
                self.connection.abort_response()
            else:
                await self.run(text_response(500, "Internal Server Error"))

    def cancel(self) -> None:
        """Stop the handler, because its response can no longer be sent."""
        if not self.is_over:
            self.is_over = True
            self.unread.clear()
            if self.task is not None:
                self.task.cancel()

    # --- the request ----------------------------------------------------------------------------

    def add_body(self, data: bytes) -> None:
        self.expects_continue = False
        if not self.is_over:
            if self._take_part is not None and not self.unread:
                # If the callback raises, ignore that here and keep the data in ``unread``.
                # ``receive_all`` then passes the data to the callback again, so that the exception
                # is raised inside the handler.
                with suppress(Exception):
                    return self._take_part(data)
            self.unread += data
            if self._changed is not None:
                self._changed.set()

    def end_body(self) -> None:
        self.is_received = True
        self.expects_continue = False
        if self._changed is not None:
            self._changed.set()

    async def receive(self) -> bytearray:
        """Wait for the next part of the request's body, and return it.

        The part is the last one if ``is_received`` is True afterwards. If the client hangs up in
        the meantime, the handler is cancelled.
        """
        if self.expects_continue and not self.is_started and not self.is_over:
            self.expects_continue = False
            self.connection.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        while not (self.is_received or self.unread):
            self._changed = asyncio.Event()
            await self._changed.wait()
        part, self.unread = self.unread, bytearray()
        if len(part) > PIECE_BYTES:
            self.connection.resume_reading()
        return part

    async def receive_all(self, take: Callable[[bytes | bytearray], None]) -> None:
        """Pass each part of the body to ``take`` as it arrives, without a copy and without waking
        the handler. If ``take`` raises an exception, it must not have used the part, because
        the same part is passed to it again."""
        self._take_part = take
        try:
            while self.unread or not self.is_received:
                take(await self.receive())
        finally:
            self._take_part = None

    # --- the response ---------------------------------------------------------------------------

    def start(
        self,
        status: int,
        headers: Iterable[Sequence[bytes]],
        length: int | None = None,
        text: object = None,
    ) -> None:
        """Begin the response with its status and headers. ``length`` adds a Content-Length header.
        ``text`` replaces the standard phrase after the status code, such as "OK"."""
        if self.is_over:
            return
        lines = [_STATUS_LINES[status]]
        if isinstance(text, bytes) and not _CONTROL.search(text):
            lines = [b"HTTP/1.1 %d %b\r\n" % (status, text)]
        if length is not None:
            lines.append(b"content-length: %d\r\n" % length)
        date_line = self.connection.state.date_line
        for name, value in headers:
            name, line = _header_line(name, value)
            if name in _NOTED_HEADERS:
                if name == b"content-length":
                    length = int(value)
                elif name == b"date":
                    date_line = b""
                elif b"close" in value.lower() or not self.keeps_alive:
                    self.keeps_alive = False
                    continue
            lines.append(line)
        lines += (self.added_lines, date_line, self._choose_framing(status, length))
        self.unsent_head = b"".join(lines)
        self.is_started = True
        if self._missing_bytes is None:
            if self._has_body and not self.is_chunked:
                self.reset_unless_completed()
            # Send the head now, because the first chunk of a stream may take a long time.
            self.flush_head()

    async def write(
        self, body: bytes | memoryview, *, has_more: bool = False, has_more_pieces: bool = False
    ) -> None:
        """Write a part of the response's body. Wait first if the client is too far behind.

        Without ``has_more``, this part completes the response. ``has_more_pieces`` says that the
        caller already has the next part ready, so that a stopping server waits for it.
        """
        connection = self.connection
        if not self._has_body:
            body = b""
        while len(body) > WRITE_BYTES and not self.is_over:
            body = memoryview(body)  # slicing a memoryview does not copy the bytes
            await self.write(body[:WRITE_BYTES], has_more=True, has_more_pieces=True)
            body = body[WRITE_BYTES:]
        if connection.writable is not None:
            await connection.writable.wait()
        if self.is_over:
            return
        self.has_more_pieces = has_more_pieces
        if self._missing_bytes is not None:
            # Drop anything beyond the Content-Length. The client would take it for the start of the
            # next response.
            body = body[: self._missing_bytes]
            self._missing_bytes -= len(body)
        elif self.is_chunked:
            end = b"" if has_more else b"0\r\n\r\n"
            body = b"".join((b"%x\r\n" % len(body), body, b"\r\n", end)) if body else end
        connection.write(self.unsent_head + body if self.unsent_head else body)
        self.unsent_head = b""
        if has_more:
            # Let the event loop run, because asyncio reports a failed write only in a later
            # iteration of the loop.
            await asyncio.sleep(0)
        else:
            self.is_over = True
            if self._has_body and self._missing_bytes:
                self.keeps_alive = False
            if self.needs_reset:
                connection.set_reset_on_close(False)
            connection.finish_response()

    async def write_file(self, file: int, start: int, size_bytes: int) -> None:
        """Send ``size_bytes`` of a file as the next part of the body. They must not exceed the
        response's Content-Length. Raise OSError if the file cannot be read."""
        self.flush_head()
        sender = FileSender(file, start, size_bytes)
        kernel_bytes = sender.unsent_bytes
        if self.is_chunked:
            self.connection.write(b"%x\r\n" % kernel_bytes)
        await self.connection.send_file(sender)
        if self.is_chunked:
            self.connection.write(b"\r\n")
        elif self._missing_bytes is not None:
            self._missing_bytes -= kernel_bytes
        await self.write(sender.last_byte, has_more=True)

    @property
    def needs_no_more_bytes(self) -> bool:
        """True if the client's response is completely written: it has no body, or its body has
        reached the Content-Length. The handler may still be running."""
        is_written = not self._has_body or self._missing_bytes == 0
        return self.is_started and not self.unsent_head and is_written

    def reset_unless_completed(self) -> None:
        self.needs_reset = True
        self.connection.set_reset_on_close(True)

    def flush_head(self) -> None:
        if self.unsent_head:
            self.connection.write(self.unsent_head)
            self.unsent_head = b""

    def _choose_framing(self, status: int, length: int | None) -> bytes:
        """Decide whether the body is sent in chunks, and whether the connection stays open after
        it. Return the header lines that say so, with the empty line that ends the head."""
        self._missing_bytes = length
        self._has_body = status not in _WITHOUT_BODY and self.method != "HEAD"
        if length is None:
            self.is_chunked = self._has_body and self.request["http_version"] == "1.1"
        elif length < 0:
            raise ValueError("the Content-Length of the response is negative")
        if status < 200 or not (self.is_received or self._is_rest_small()):
            self.keeps_alive = False
        end = b"\r\n" if self.keeps_alive else b"connection: close\r\n\r\n"
        return b"transfer-encoding: chunked\r\n" + end if self.is_chunked else end

    def _is_rest_small(self) -> bool:
        """Return True if the client is going to send the rest of its request's body, and that body
        is small. If the response begins before the body has arrived, it is then worthwhile to read
        and discard the rest, so that the connection can stay open."""
        length = self.headers.get(b"content-length", b"inf")
        return float(length) <= PIECE_BYTES and not self.expects_continue


@lru_cache(maxsize=256)
def _header_line(name: bytes, value: bytes) -> tuple[bytes, bytes]:
    """Return a header's name in lower case, and its line. The line is empty for Transfer-Encoding,
    which the server sets itself. Raise ValueError if the header is invalid."""
    if not _TOKEN.fullmatch(name) or _CONTROL.search(value):
        raise ValueError(f"the header {name!r} has a character that HTTP does not allow")
    name = name.lower()
    return name, b"" if name == b"transfer-encoding" else b"%b: %b\r\n" % (name, value)
