"""One HTTP request and its response, as an ASGI application sees them."""

import asyncio
import re
from dataclasses import dataclass, field
from functools import lru_cache
from http import HTTPStatus
from typing import Any, Protocol

from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Scope

PIECE_BYTES = 64 * 1024
"""A request's body is read ahead by this much. A response waits while more than this is unsent."""
WRITE_BYTES = 256 * 1024
"""A response is written in pieces of this size. What the kernel does not take of one is copied."""

_PHRASES = {status.value: status.phrase.encode() for status in HTTPStatus}
_STATUS_LINES = {n: b"HTTP/1.1 %d %b" % (n, _PHRASES.get(n, b"")) for n in range(100, 1000)}
_WITHOUT_BODY = frozenset([*range(100, 200), 204, 304])
_CONTROL = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]")
_TOKEN = re.compile(rb"[-!#$%&'*+.^_`|~0-9A-Za-z]+")
_NOTED_HEADERS = frozenset([b"content-length", b"transfer-encoding", b"connection", b"date"])


class ResponseAborted(Exception):
    """Raised by an application to end a response that has begun, so that the client sees it as
    incomplete. Nothing is logged."""


@dataclass
class ServerState:
    """What all connections of a server share."""

    app: ASGIApp
    connections: set[Any] = field(default_factory=set)
    tasks: set[Any] = field(default_factory=set)
    """The tasks of open requests. An event loop keeps only weak references to them."""
    date_line: bytes = b""
    """The header Date. The server renews it."""


class ExchangeConnection(Protocol):
    """What an exchange needs of its connection."""

    loop: asyncio.AbstractEventLoop
    state: ServerState
    writable: asyncio.Event | None

    def write(self, data: bytes | memoryview) -> None: ...
    def resume_reading(self) -> None: ...
    def set_reset_on_close(self, resets: bool) -> None: ...
    def finish_response(self) -> None: ...
    def abort_response(self) -> None: ...


class HttpExchange:
    """Runs the application for one request, gives it the body, and frames its response."""

    task: "asyncio.Task[None] | None" = None
    is_received = False
    """The whole request has arrived."""
    is_started = False
    """The application has given the status."""
    is_over = False
    """The response is complete, or nothing more of it can be sent."""
    has_more_pieces = False
    """A part of the body that the application has sent is not written yet."""
    is_chunked = False
    needs_reset = False
    """Only a reset can mark the response as incomplete, for example because it has no framing."""
    held_head = b""
    """The head of the response, while it waits to be written together with the body."""
    unread_bytes = 0

    _has_given_end = False
    _has_body = True
    _missing_bytes: int | None = None
    _changed: asyncio.Event | None = None

    def __init__(
        self,
        connection: ExchangeConnection,
        app: ASGIApp,
        scope: Scope,
        keeps_alive: bool,
        expects_continue: bool = False,
    ) -> None:
        self.scope = scope
        self.keeps_alive = keeps_alive
        self.expects_continue = expects_continue
        self._connection = connection
        self._app = app
        self._unread: list[bytes] = []

    async def run(self) -> None:
        """Run the application. If it fails, answer 500 or leave the response incomplete."""
        try:
            await self._app(self.scope, self.receive, self.send)
            if not self.is_over:
                raise RuntimeError("the application returned before the end of its response")
        except* ResponseAborted:
            pass
        except* Exception as errors:
            error = errors.exceptions[0] if len(errors.exceptions) == 1 else errors
            report = {"message": "the web application failed", "exception": error}
            self._connection.loop.call_exception_handler(report)
        finally:
            if not self.is_over:
                await self._fail()
            self._connection.state.tasks.discard(self.task)

    async def _fail(self) -> None:
        self.keeps_alive = False
        if self.is_started:
            self._connection.abort_response()
        else:
            response = PlainTextResponse("Internal Server Error", 500)
            await response(self.scope, self.receive, self.send)

    def cancel(self) -> None:
        """Stop the application, because its response can no longer be sent."""
        if not self.is_over:
            self.is_over = True
            self._unread.clear()
            self._notify()
            # A cancelled task keeps its frames, and so the response. In a reference cycle with this
            # object, they would stay until the next full garbage collection.
            task = self.task
            self.task = None
            if task is not None:
                task.cancel()
                task.add_done_callback(self._connection.state.tasks.discard)

    # --- the request ----------------------------------------------------------------------------

    def add_body(self, data: bytes) -> None:
        self.expects_continue = False
        if not self.is_over:
            self._unread.append(data)
            self.unread_bytes += len(data)
            self._notify()

    def end_body(self) -> None:
        self.is_received = True
        self.expects_continue = False
        self._notify()

    async def receive(self) -> Message:
        """Return the next part of the body. After the last one, wait until the exchange is over."""
        if self.expects_continue and not self.is_started and not self.is_over:
            self.expects_continue = False
            self._connection.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        while not self.is_over:
            if self._unread or (self.is_received and not self._has_given_end):
                body = b"".join(self._unread)
                self._unread.clear()
                self.unread_bytes = 0
                self._has_given_end = self.is_received
                self._connection.resume_reading()
                return {"type": "http.request", "body": body, "more_body": not self.is_received}
            self._changed = self._changed or asyncio.Event()
            await self._changed.wait()
        return {"type": "http.disconnect"}

    def _notify(self) -> None:
        if self._changed is not None:
            self._changed.set()
            self._changed = None

    # --- the response ---------------------------------------------------------------------------

    async def send(self, message: Message) -> None:
        """Write a part of the response. Wait while the client has too much unread."""
        if self.is_over:
            return
        if message["type"] != ("http.response.body" if self.is_started else "http.response.start"):
            raise RuntimeError(f"the ASGI message {message['type']} is out of order")
        if not self.is_started:
            self.held_head = self._head(message)
            self.is_started = True
            if self._has_body and self._missing_bytes is None and not self.is_chunked:
                self.reset_unless_completed()
            if self._missing_bytes is None:  # the first chunk of a stream may take long
                self.flush_head()
            return
        connection = self._connection
        body = message.get("body", b"") if self._has_body else b""
        has_more = message.get("more_body", False)
        if len(body) > WRITE_BYTES:
            body = memoryview(body)  # its slices are not copied
        for start in range(0, len(body) or 1, WRITE_BYTES):
            if connection.writable is not None:
                await connection.writable.wait()
            if self.is_over:
                return
            end = start + WRITE_BYTES
            self.has_more_pieces = end < len(body) or message.get("has_more_pieces", False)
            is_last = not has_more and end >= len(body)
            self._write_piece(body[start:end], is_last)
            if not is_last:
                await asyncio.sleep(0)  # asyncio reports a failed write only in a later turn
        if not has_more:
            self.is_over = True
            self._notify()
            if self._has_body and self._missing_bytes:
                self.keeps_alive = False
            if self.needs_reset:
                connection.set_reset_on_close(False)
            connection.finish_response()

    @property
    def needs_no_more_bytes(self) -> bool:
        """True if all that the client will get is written, though the application may go on."""
        is_written = not self._has_body or self._missing_bytes == 0
        return self.is_started and not self.held_head and is_written

    def reset_unless_completed(self) -> None:
        self.needs_reset = True
        self._connection.set_reset_on_close(True)

    def flush_head(self) -> None:
        if self.held_head:
            self._connection.write(self.held_head)
            self.held_head = b""

    def _write_piece(self, piece: bytes | memoryview, is_last: bool) -> None:
        if self._missing_bytes is not None:
            piece = piece[: self._missing_bytes]  # the rest would be read as the next response
            self._missing_bytes -= len(piece)
        elif self.is_chunked:
            end = b"0\r\n\r\n" if is_last else b""
            piece = b"".join((b"%x\r\n" % len(piece), piece, b"\r\n", end)) if piece else end
        self._connection.write(self.held_head + piece if self.held_head else piece)
        self.held_head = b""

    def _head(self, start: Message) -> bytes:
        """Return the head of the response, and choose the framing of its body."""
        status = start["status"]
        length = None
        has_date = False
        lines = [_status_line(status, start.get("status_text"))]
        for name, value in start.get("headers", ()):
            name, line = _header_line(name, value)
            if name in _NOTED_HEADERS:
                if name == b"content-length":
                    length = int(value)
                elif name == b"date":
                    has_date = True
                elif name == b"transfer-encoding":
                    continue
                elif b"close" in value.lower() or not self.keeps_alive:
                    self.keeps_alive = False
                    continue
            lines.append(line)
        if not has_date:
            lines.append(self._connection.state.date_line)
        lines += self._choose_framing(status, length)
        return b"\r\n".join(lines) + b"\r\n\r\n"

    def _choose_framing(self, status: int, length: int | None) -> list[bytes]:
        """Decide how the body and the connection end. Return the header lines that say so."""
        if length is not None and length < 0:
            raise ValueError("the Content-Length of the response is negative")
        self._missing_bytes = length
        self._has_body = status not in _WITHOUT_BODY and self.scope["method"] != "HEAD"
        is_open_ended = self._has_body and length is None
        self.is_chunked = is_open_ended and self.scope["http_version"] == "1.1"
        if status < 200 or not (self.is_received or self._is_rest_small()):
            self.keeps_alive = False
        lines = [b"transfer-encoding: chunked"] if self.is_chunked else []
        return lines if self.keeps_alive else [*lines, b"connection: close"]

    def _is_rest_small(self) -> bool:
        """Return True if the rest of the request will come, and is worth reading for the sake of
        the connection."""
        length = dict(self.scope["headers"]).get(b"content-length", b"inf")
        return float(length) <= PIECE_BYTES and not self.expects_continue


def _status_line(status: int, text: object) -> bytes:
    """Return the first line of a response. A text that HTTP does not allow gives way to the usual
    one."""
    usual = _STATUS_LINES[status]
    if not isinstance(text, bytes) or _CONTROL.search(text):
        return usual
    return b"HTTP/1.1 %d %b" % (status, text)


@lru_cache(maxsize=256)
def _header_line(name: bytes, value: bytes) -> tuple[bytes, bytes]:
    """Return a header's name in lower case, and its line. Raise ValueError if it is invalid."""
    if not _TOKEN.fullmatch(name) or _CONTROL.search(value):
        raise ValueError(f"the header {name!r} has a character that HTTP does not allow")
    return name.lower(), name.lower() + b": " + value
