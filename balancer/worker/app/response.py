"""The response that a web application writes: its status, its headers, and the bytes of its body
that have not been sent yet."""

import re
from collections import deque
from functools import lru_cache

from balancer.protocol.wire.http_messages import Headers

_FRAMING_BYTES = 16
"""The most bytes that msgpack adds around one header, or around the status and the body. It is used
to estimate whether a response fits into one reply."""
_BODY_BY_PROXY = {b"x-accel-redirect", b"x-sendfile"}
_NOT_BEGUN = "the application has not begun a response by sending its status and headers"
_is_name = re.compile(rb"[\w!#$%&'*+.^`|~-]+").fullmatch
_has_control_character = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]").search


class AppResponse:
    """Checks the response that an application writes, and buffers its body until ``take`` is
    called."""

    def __init__(self, method: str) -> None:
        self.status = 0
        """The HTTP status of the response; 0 until the application has begun the response."""
        self.status_text = b""
        self.headers: Headers = ()
        self.head_bytes = self.unsent_bytes = 0
        self.is_complete = False
        """True if the client needs no more bytes: the body has ended, or has reached its
        Content-Length."""
        self._method = method
        self._missing_bytes: int | None = None
        self._unsent: deque[bytes | memoryview] = deque()

    @property
    def has_known_length(self) -> bool:
        return self._missing_bytes is not None or self.is_complete

    def start(self, status: int, headers: Headers, text: bytes = b"") -> None:
        """Keep the status and the headers. Raise ValueError if HTTP does not allow them."""
        if not 200 <= status <= 999:
            raise ValueError(f"the status of a response must be from 200 to 999, not {status}")
        if text and _has_control_character(text):
            raise ValueError(f"the status {text!r} has a character that HTTP does not allow")
        length_bytes = None
        head_bytes = _FRAMING_BYTES + len(text)
        for name, value in headers:
            if (found := _check_header(name, value)) is not None:
                length_bytes = found
            head_bytes += len(name) + len(value) + _FRAMING_BYTES
        self.status = status
        self.status_text = text
        self.headers = headers
        self.head_bytes = head_bytes
        has_no_body = self._method == "HEAD" or status in (204, 304)
        self._missing_bytes = 0 if has_no_body else length_bytes

    def add(self, part: bytes) -> None:
        """Append a part to the body. Drop bytes beyond the Content-Length, and all bytes of a
        response that must have no body, such as the response to HEAD."""
        if not self.status:
            raise RuntimeError(_NOT_BEGUN)
        if type(part) is not bytes:
            # Copy the part, because the application may reuse its buffer.
            part = bytes(memoryview(part))
        if self._missing_bytes is not None:
            part = part[: self._missing_bytes]
            self._missing_bytes -= len(part)
            self.is_complete = not self._missing_bytes
        if part:
            self._unsent.append(part)
            self.unsent_bytes += len(part)

    def allowed_of(self, size_bytes: int) -> int:
        """Return how many of ``size_bytes`` further bytes the body may have, given its
        Content-Length."""
        return size_bytes if self._missing_bytes is None else min(size_bytes, self._missing_bytes)

    def skip(self, size_bytes: int) -> None:
        """Count bytes of the body against its Content-Length that do not pass through ``add``,
        because the gateway sends them from a file."""
        if self._missing_bytes is not None:
            self._missing_bytes -= size_bytes
            self.is_complete = not self._missing_bytes

    def end(self) -> None:
        """Note the end of the body. Raise RuntimeError if the body is shorter than its
        Content-Length, unless a header such as X-Sendfile tells a proxy to supply the body."""
        if not self.status:
            raise RuntimeError(_NOT_BEGUN)
        if self._missing_bytes and not _BODY_BY_PROXY & {name.lower() for name, _ in self.headers}:
            raise RuntimeError(
                f"the response's body is {self._missing_bytes} bytes shorter than its "
                "Content-Length"
            )
        self.is_complete = True

    def take(self, size_bytes: int) -> list[bytes | memoryview]:
        """Remove the oldest unsent parts, up to this size, and return them."""
        if self.unsent_bytes <= size_bytes:
            parts = [*self._unsent]
            self.unsent_bytes = 0
            self._unsent.clear()
            return parts
        parts = []
        self.unsent_bytes -= size_bytes
        while size_bytes:
            part = self._unsent.popleft()
            if len(part) > size_bytes:
                self._unsent.appendleft(memoryview(part)[size_bytes:])
                part = memoryview(part)[:size_bytes]
            parts.append(part)
            size_bytes -= len(part)
        return parts


@lru_cache(maxsize=256)
def _check_header(name: bytes, value: bytes) -> int | None:
    """Raise ValueError unless HTTP allows the header. Return the value of a Content-Length header
    as a number, and None for any other header."""
    if not _is_name(name) or _has_control_character(value):
        raise ValueError(f"the header {name!r} has a character that HTTP does not allow")
    if name.lower() != b"content-length":
        return None
    if not value.strip().isdigit():
        raise ValueError(f"Content-Length must be a number, not {value!r}")
    return int(value)
