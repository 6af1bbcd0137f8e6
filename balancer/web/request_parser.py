"""Turn the bytes of a connection into HTTP requests, with a limit for the size of a head."""

from collections.abc import Callable
from typing import Protocol
from urllib.parse import quote_from_bytes, unquote, urlsplit

import httptools
from starlette.types import Scope

HEAD_BYTES_MAX = 64 * 1024
_INVALID_URL = "the target must be a path or an HTTP URL, with special characters percent-encoded"
_FRAMING = (b"content-length", b"transfer-encoding")
_LENGTH_DIGITS_MAX = 20
_ASCII = bytes(range(128))


class InvalidHttp(Exception):
    """The client has sent something that ends its connection."""

    def __init__(self, status: int, error: str) -> None:
        super().__init__(error)
        self.status = status


class Body(Protocol):
    """Takes the body of one request."""

    def add_body(self, data: bytes) -> None: ...
    def end_body(self) -> None: ...


class RequestParser:
    """Calls ``on_request`` for each head, and passes the body to what that returns.

    Its arguments are the ASGI scope, whether the client keeps the connection, and whether it waits
    for 100 Continue. The methods named ``on_...`` are the callbacks of httptools.
    """

    is_in_head = False
    is_done = False
    """The client has sent its last request. Further bytes are dropped."""

    _body: Body
    _keeps_alive = True
    _is_resuming = False
    _is_between_requests = True
    _is_in_first_line = False
    _bytes_without_result = 0
    """What has arrived since the last complete head or part of a body."""
    _target = b""

    def __init__(self, scope: Scope, on_request: Callable[[Scope, bool, bool], Body]) -> None:
        """``scope`` has the entries that all requests of the connection share."""
        self._scope = scope
        self._on_request = on_request
        self._parser = httptools.HttpRequestParser(self)

    def feed(self, data: bytes) -> None:
        """Parse the next bytes. Raise InvalidHttp if they are invalid or above the limit."""
        self._bytes_without_result += len(data)
        if self._is_between_requests or self._is_in_first_line:
            data = self._escape_first_line(data)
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

    def _escape_first_line(self, data: bytes) -> bytes:
        """Percent-encode bytes outside ASCII. curl sends them in a query, but httptools refuses."""
        line, end, rest = data.partition(b"\n")
        self._is_in_first_line = not end
        return data if line.isascii() else quote_from_bytes(line, _ASCII).encode() + end + rest

    def _resume_after_offer(self) -> bytes:
        """Ignore an offer to upgrade to another protocol, such as HTTP/2.

        httptools ends such a request after its head. So start a new parser, and return a head that
        makes it read the body.
        """
        self._parser = httptools.HttpRequestParser(self)
        self._is_resuming = True
        lines = [b"%b: %b\r\n" % one for one in self._headers if one[0] in _FRAMING]
        return b"POST / HTTP/1.1\r\n%b\r\n" % b"".join(lines)

    def _too_large(self) -> InvalidHttp:
        limit = f"a request's URL and headers may have {HEAD_BYTES_MAX // 1024} KiB"
        if self.is_in_head and len(self._target) > HEAD_BYTES_MAX // 2:
            return InvalidHttp(414, f"the URL is too long: {limit}; send the data in the body")
        return InvalidHttp(431, f"the headers are too large: {limit}; send fewer or shorter ones")

    def on_message_begin(self) -> None:
        if self.is_done:
            raise EOFError  # only an exception stops httptools
        self.is_in_head = True
        self._is_between_requests = False
        self._target = b""
        self._headers: list[tuple[bytes, bytes]] = []
        self._head_bytes = 0
        self._expects_continue = False
        self._has_host = False

    def on_url(self, part: bytes) -> None:
        self._target += part

    def on_header(self, name: bytes, value: bytes) -> None:
        if self.is_in_head:  # else it follows a body in chunks
            name = name.lower()
            value = value.rstrip(b" \t")
            self._headers.append((name, value))
            self._head_bytes += len(name) + len(value) + 4
            if name == b"host":
                if self._has_host:
                    raise InvalidHttp(400, "the request has several Host headers: send one")
                self._has_host = True
            elif name == b"expect":
                self._expects_continue = value.lower() == b"100-continue"
            elif name == b"content-length" and len(value) > _LENGTH_DIGITS_MAX:
                raise InvalidHttp(400, f"Content-Length may have {_LENGTH_DIGITS_MAX} digits")

    def on_headers_complete(self) -> None:
        if self._is_resuming:
            self._is_resuming = False
            self.is_in_head = False
            return
        if self._head_bytes + len(self._target) > HEAD_BYTES_MAX:
            raise self._too_large()
        parser = self._parser
        scope = {**self._scope}
        scope["method"] = method = parser.get_method().decode()
        scope["headers"] = self._headers
        _add_target(scope, self._target)
        is_modern = parser.get_http_version() == "1.1"
        if not is_modern:
            scope["http_version"] = "1.0"
        self.is_in_head = False
        self._bytes_without_result = 0
        self._keeps_alive = is_modern and parser.should_keep_alive() and method != "CONNECT"
        self._body = self._on_request(
            scope, self._keeps_alive, self._expects_continue and is_modern
        )

    def on_body(self, data: bytes) -> None:
        self._bytes_without_result = 0
        self._body.add_body(data)

    def on_message_complete(self) -> None:
        if not self._parser.should_upgrade():
            self._bytes_without_result = 0
            self._is_between_requests = True
            self.is_done = not self._keeps_alive
            self._body.end_body()


def _add_target(scope: Scope, target: bytes) -> None:
    """Put the path and the query of a request's target into its scope."""
    if not target.isascii():
        raise InvalidHttp(400, _INVALID_URL)  # older versions of httptools let it pass
    if target[:1] != b"/" and scope["method"] != "CONNECT":
        target = _as_path(scope, target)
    path, _, scope["query_string"] = target.partition(b"#")[0].partition(b"?")
    scope["raw_path"] = path
    scope["path"] = unquote(path.decode()) if b"%" in path else path.decode()


def _as_path(scope: Scope, target: bytes) -> bytes:
    """Return the path and query of a whole URL. Its host replaces the Host header (RFC 9112)."""
    if target == b"*" and scope["method"] == "OPTIONS":
        return target
    try:
        url = urlsplit(target)
    except ValueError:
        raise InvalidHttp(400, _INVALID_URL) from None
    if url.scheme not in (b"http", b"https") or not url.hostname or url.username is not None:
        raise InvalidHttp(400, _INVALID_URL)
    others = [one for one in scope["headers"] if one[0] != b"host"]
    scope["headers"] = [(b"host", url.netloc), *others]
    return b"%b?%b" % (url.path or b"/", url.query)
