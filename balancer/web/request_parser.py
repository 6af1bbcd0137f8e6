"""Turn the bytes of a connection into HTTP requests, with a limit for the size of each request's
head: its request line and its headers."""

from collections.abc import Callable
from typing import Protocol
from urllib.parse import quote_from_bytes, urlsplit

import httptools

from balancer.protocol.wire.http_messages import HttpRequest

HEAD_BYTES_MAX = 64 * 1024
_INVALID_URL = (
    "the request target must be a path or an HTTP URL, with special characters percent-encoded"
)
_FRAMING = (b"content-length", b"transfer-encoding")
_LENGTH_DIGITS_MAX = 20
_ASCII = bytes(range(128))
_LIST_HEADERS = (b"accept", b"tracestate", b"content-encoding", b"transfer-encoding")

RawHeaders = dict[bytes, bytes]
"""HTTP headers as a map from the name, in lower case, to the value."""


class InvalidHttp(Exception):
    """Raised if the client has sent invalid HTTP or too large a head. The client gets an error with
    ``status``, and its connection is closed."""

    def __init__(self, status: int, error: str) -> None:
        super().__init__(error)
        self.status = status


class Body(Protocol):
    """The receiver of one request's body."""

    def add_body(self, data: bytes) -> None: ...
    def end_body(self) -> None: ...


class RequestParser:
    """Parses the requests of one connection.

    When the head of a request is complete, the parser calls ``on_request`` with the request, its
    headers by name, and whether the client wants to keep the connection. It passes the request's
    body to the object that this call returns. The methods named ``on_...`` are the callbacks of
    httptools.
    """

    _body: Body

    def __init__(
        self, template: HttpRequest, on_request: Callable[[HttpRequest, RawHeaders, bool], Body]
    ) -> None:
        """Create a parser. Each request starts as a copy of ``template``, which has the fields that
        are the same for the whole connection, such as the client's address."""
        self.is_in_head = False
        self.is_done = False
        """True once the connection takes no more requests. Further bytes are dropped."""
        self._template = template
        self._on_request = on_request
        self._parser = httptools.HttpRequestParser(self)
        self._keeps_alive = True
        self._is_resuming = False
        self._is_between_requests, self._is_in_first_line = True, False
        self._bytes_without_result = 0
        """The number of bytes received since the last complete head or part of a body. It is
        limited, so that an endless head cannot fill the memory."""
        self._target = b""

    def feed(self, data: bytes) -> None:
        """Parse the next bytes. Raise InvalidHttp if they are invalid or above the limit."""
        self._bytes_without_result += len(data)
        if self._is_between_requests or self._is_in_first_line:
            self._is_in_first_line = b"\n" not in data
            if not data.isascii():
                data = _escape_first_line(data)
        while data and not self.is_done:
            try:
                self._parser.feed_data(data)
                break
            except httptools.HttpParserUpgrade as upgrade:
                data = self._resume_after_offer() + data[upgrade.args[0] :]
            except httptools.HttpParserCallbackError as error:
                if not self.is_done:
                    raise error.__context__ or error from None
            except httptools.HttpParserInvalidURLError:
                raise InvalidHttp(400, _INVALID_URL) from None
            except httptools.HttpParserError as error:
                if not self.is_done:
                    raise InvalidHttp(400, f"the request is not valid HTTP: {error}") from None
        if self._bytes_without_result > HEAD_BYTES_MAX and not self.is_done:
            raise self._too_large()

    def _resume_after_offer(self) -> bytes:
        """Ignore an offer to upgrade to another protocol, such as HTTP/2.

        httptools assumes that such a request ends after its head, and does not parse its body. So
        start a new parser, and return a made-up head with the request's own Content-Length or
        Transfer-Encoding. Fed with that head, the new parser reads the body.
        """
        self._parser = httptools.HttpRequestParser(self)
        self._is_resuming = True
        lines = [b"%b: %b\r\n" % one for one in self._headers if one[0] in _FRAMING]
        return b"POST / HTTP/1.1\r\n%b\r\n" % b"".join(lines)

    def _too_large(self) -> InvalidHttp:
        limit = f"a request's URL and headers may have at most {HEAD_BYTES_MAX // 1024} KiB"
        if self.is_in_head and len(self._target) > HEAD_BYTES_MAX // 2:
            return InvalidHttp(414, f"the URL is too long: {limit}; send the data in the body")
        return InvalidHttp(431, f"the headers are too large: {limit}; send fewer or shorter ones")

    def on_message_begin(self) -> None:
        if self.is_done:
            raise EOFError  # raising is the only way to stop httptools from a callback
        self.is_in_head, self._is_between_requests = True, False
        self._target = b""
        self._headers: list[tuple[bytes, bytes]] = []
        self._head_bytes = 0

    def on_url(self, part: bytes) -> None:
        self._target += part

    def on_header(self, name: bytes, value: bytes) -> None:
        if self.is_in_head:  # otherwise it is a trailer after a chunked body, which is ignored
            self._headers.append((name.lower(), value.rstrip(b" \t")))
            self._head_bytes += len(name) + len(value) + 4

    def on_headers_complete(self) -> None:
        if self._is_resuming:
            self._is_resuming = self.is_in_head = False
            return
        parser = self._parser
        target = self._target
        request = self._template.copy()
        if self._head_bytes + len(target) > HEAD_BYTES_MAX:
            raise self._too_large()
        request["method"] = method = parser.get_method().decode()
        request["headers"] = self._headers
        headers = dict(self._headers)
        if len(headers) < len(self._headers):
            headers = _with_repeated(self._headers)
        if len(headers.get(b"content-length", b"")) > _LENGTH_DIGITS_MAX:
            raise InvalidHttp(400, f"Content-Length may have at most {_LENGTH_DIGITS_MAX} digits")
        if target[:1] != b"/" and method != "CONNECT":
            target = _as_path(request, headers, target)
        request["raw_path"], _, request["query_string"] = target.partition(b"#")[0].partition(b"?")
        self._keeps_alive = parser.should_keep_alive() and method != "CONNECT"
        if parser.get_http_version() != "1.1":
            request["http_version"], self._keeps_alive = "1.0", False
        self.is_in_head = False
        self._bytes_without_result = 0
        self._body = self._on_request(request, headers, self._keeps_alive)

    def on_body(self, data: bytes) -> None:
        self._bytes_without_result = 0
        self._body.add_body(data)

    def on_message_complete(self) -> None:
        if not self._parser.should_upgrade():
            self._bytes_without_result = 0
            self._is_between_requests = True
            self.is_done = not self._keeps_alive
            self._body.end_body()


def _escape_first_line(data: bytes) -> bytes:
    """Percent-encode the non-ASCII bytes in the request line. curl sends such bytes unencoded in a
    query, and httptools would refuse the request."""
    line, end, rest = data.partition(b"\n")
    return data if line.isascii() else quote_from_bytes(line, _ASCII).encode() + end + rest


def _with_repeated(pairs: list[tuple[bytes, bytes]]) -> RawHeaders:
    """Return the headers by name, for a request that repeats a header. The values of a header in
    ``_LIST_HEADERS`` are joined with commas. For any other, the first value counts."""
    if sum(name == b"host" for name, _ in pairs) > 1:
        raise InvalidHttp(400, "the request has several Host headers: send one")
    headers = dict(reversed(pairs))
    for listed in headers.keys() & _LIST_HEADERS:
        headers[listed] = b",".join(value for name, value in pairs if name == listed)
    return headers


def _as_path(request: HttpRequest, headers: RawHeaders, target: bytes) -> bytes:
    """Return the path and the query of a request whose target is an absolute URL. The host in that
    URL replaces the request's Host header (RFC 9112)."""
    if target == b"*" and request["method"] == "OPTIONS":
        return target
    try:
        url = urlsplit(target)
    except ValueError:
        raise InvalidHttp(400, _INVALID_URL) from None
    if url.scheme not in (b"http", b"https") or not url.hostname or url.username is not None:
        raise InvalidHttp(400, _INVALID_URL)
    others = [one for one in request["headers"] if one[0] != b"host"]
    request["headers"] = [(b"host", url.netloc), *others]
    headers[b"host"] = url.netloc
    return b"%b?%b" % (url.path or b"/", url.query)
