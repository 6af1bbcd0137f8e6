"""Turn what an application writes into one reply, or into the chunks of a stream.

A whole response frees the worker at once, and another worker can repeat it until then. So only a
response that the application has not finished, or that is above ``max_body``, becomes a stream.
"""

import re
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

from balancer.errors.handler import BadRequest
from balancer.text.printable_text import printable_block
from balancer.wire.http_messages import Headers, HttpRequest
from balancer.worker.exception_text import format_traceback
from balancer.worker.handler import current_request

CHUNK_BYTES_MAX = 256 * 1024
"""A slow client must be able to read one chunk within ``stream_idle``."""
_FRAMING_BYTES = 16
"""The most that msgpack adds to a header, or to the status and the body."""
_KEYS = HttpRequest.__required_keys__
_is_name = re.compile(rb"[\w!#$%&'*+.^`|~-]+").fullmatch
_has_control_character = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]").search


class Exchange(ABC):
    """One request to an application, and the response that it writes."""

    def __init__(self, request: HttpRequest) -> None:
        self.status = 0
        """0 until the application has begun its response."""
        self.headers: Headers = ()
        self.head_bytes = _FRAMING_BYTES
        self.is_complete = False
        """True once ``read`` has returned the end of the body."""
        self.make_current = current_request.make_current
        self._is_head_request = request["method"] == "HEAD"
        self._missing_bytes: int | None = None

    @abstractmethod
    def read(self) -> bytes:
        """Run the application until it has written more of the body, and return that."""

    @abstractmethod
    def close(self) -> None:
        """Tell the application that no more of its response is needed."""

    def log_late_error(self, error: BaseException) -> None:
        """Log an exception that can no longer change the response."""
        name = self.make_current().id if self.make_current else ""
        trace = printable_block(format_traceback(error))
        print(f"request {name!r} failed after its response: {trace}", file=sys.stderr)

    def _set_head(self, status: int, headers: Headers) -> None:
        """Keep the status and the headers. Raise ValueError if HTTP does not allow them."""
        if not 200 <= status <= 999:
            raise ValueError(f"the status of a response must be from 200 to 999, not {status}")
        length_bytes, head_bytes = None, _FRAMING_BYTES
        for name, value in headers:
            if not _is_name(name) or _has_control_character(value):
                raise ValueError(f"the header {name!r} has a character that HTTP does not allow")
            if name.lower() == b"content-length":
                if not value.strip().isdigit():
                    raise ValueError(f"Content-Length must be a number, not {value!r}")
                length_bytes = int(value)
            head_bytes += len(name) + len(value) + _FRAMING_BYTES
        has_no_body = self._is_head_request or status in (204, 304)
        self.status, self.headers, self.head_bytes = status, headers, head_bytes
        self._missing_bytes = 0 if has_no_body else length_bytes

    def _counted(self, block: bytes, *, is_last: bool) -> bytes:
        """Return as much of a block as the headers allow, and note whether the body is complete."""
        if not self.status:
            raise RuntimeError("the application has not begun a response")
        self.is_complete = is_last
        if self._missing_bytes is None:
            return block
        block = block[: self._missing_bytes]
        self._missing_bytes -= len(block)
        if is_last and self._missing_bytes:
            raise RuntimeError(f"the body lacks {self._missing_bytes} bytes of its Content-Length")
        self.is_complete = not self._missing_bytes
        return block


def respond(begin: Callable[[HttpRequest], Exchange], max_body_bytes: int, request: Any) -> object:
    """Return the application's whole response to a request, or a generator of its chunks."""
    if type(request) is not dict or not request.keys() >= _KEYS:
        raise BadRequest("this worker serves a web application: send an HTTP request")
    exchange = begin(request)  # type: ignore[arg-type]
    try:
        body = exchange.read()
    except BaseException:
        exchange.close()
        raise
    room_bytes = max_body_bytes - exchange.head_bytes
    if not exchange.is_complete or len(body) > room_bytes:
        return _chunks(exchange, body, max(1, min(room_bytes, CHUNK_BYTES_MAX)))
    exchange.close()
    return [exchange.status, exchange.headers, body]


def _chunks(exchange: Exchange, block: bytes, size_bytes: int) -> Iterator[object]:
    with closing(exchange):
        yield [exchange.status, exchange.headers, block[:size_bytes]]
        while True:
            for start in range(size_bytes, len(block), size_bytes):
                yield block[start : start + size_bytes]
            if exchange.is_complete:
                return
            block = exchange.read()
            yield block[:size_bytes]
