"""ASGI middleware that refuses requests without the token, and those of other web pages.

The token comes as a bearer token, or as the password that a browser sends.

A browser lets every page send requests to every address that the browser can reach, also to this
one. Therefore:

- The ``Host`` header must be a known name. This stops DNS rebinding.
- The request must not come from another page, whatever its method.
- The response headers forbid other pages to read or to frame the response.
"""

from base64 import b64decode
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass

from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from balancer.web.access import UNIX_PEER, Access, Tokens, WarningLog
from balancer.web.http_exchange import ResponseAborted

_CHALLENGE = {"www-authenticate": 'Basic realm="failover-cluster"'}
METHODS = ("GET", "HEAD", "POST")
_ALLOWED_SITES = ("none", "same-origin")
HEADERS = {
    "content-security-policy": "; ".join(
        [
            "default-src 'none'",
            "script-src 'self'",
            "style-src 'self'",
            "img-src 'self'",
            "connect-src 'self'",
            "base-uri 'none'",
            "form-action 'none'",
            "frame-ancestors 'none'",
            "require-trusted-types-for 'script'",
            "trusted-types 'none'",
        ]
    ),
    "x-content-type-options": "nosniff",
    "x-frame-options": "DENY",
    "cache-control": "no-store",
    "referrer-policy": "no-referrer",
    "cross-origin-resource-policy": "same-origin",
    "cross-origin-opener-policy": "same-origin",
}
_ENCODED_HEADERS = {name.encode(): value.encode() for name, value in HEADERS.items()}
Refuse = Callable[[int, str, Mapping[str, str] | None], ASGIApp]
"""Returns the response for a status, an error text and further headers."""


def refuse_in_plain_text(status: int, error: str, headers: Mapping[str, str] | None) -> ASGIApp:
    return PlainTextResponse(f"{error}\n", status, headers)


@dataclass(frozen=True)
class Guard:
    """ASGI middleware that refuses requests with a wrong host name, method or origin. It adds
    security headers to every response."""

    app: ASGIApp
    hosts: frozenset[str] | None
    """The accepted host names, or None to accept all."""
    refuse: Refuse = refuse_in_plain_text

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return

        def send_with_headers(message: Message) -> Awaitable[None]:
            if message["type"] == "http.response.start":
                own = [one for one in message["headers"] if one[0] not in _ENCODED_HEADERS]
                message["headers"] = [*own, *_ENCODED_HEADERS.items()]
            return send(message)

        refusal = self._refusal(scope)
        await (refusal or self.app)(scope, receive, send_with_headers)

    def _refusal(self, scope: Scope) -> ASGIApp | None:
        host, origins, sites = "", [], []
        for name, value in scope["headers"]:
            if name == b"host":
                host = host or value.decode("latin-1").lower()
            elif name == b"origin":
                origins.append(value.decode("latin-1"))
            elif name == b"sec-fetch-site":
                sites.append(value.decode("latin-1"))
        if self.hosts is not None and (error := _host_error(host, self.hosts)):
            return self.refuse(421, error, None)
        if scope["method"] not in METHODS:
            allowed = ", ".join(METHODS)
            return self.refuse(405, f"method not allowed: use {allowed}", {"allow": allowed})
        if (origins or sites) and not _is_ours(host, origins, sites):
            return self.refuse(403, "requests from other web pages are not allowed", None)
        return None


def _host_error(host: str, hosts: frozenset[str]) -> str:
    """Return why this host name is refused, or an empty text if it is known."""
    if host in hosts or host.rpartition(":")[0] in hosts:
        return ""
    fix = "give the name of a proxy with --allowed-hosts"
    return f"unknown host name: this server is {', '.join(sorted(hosts))}; {fix}"


def _is_ours(host: str, origins: list[str], sites: list[str]) -> bool:
    """Return False if the headers show that a web page of another site sent the request.

    ``Sec-Fetch-Site: none`` means that the user typed the address or opened a bookmark. Programs
    other than browsers send neither header.
    """
    return all(_is_origin_of(host, origin, sites) for origin in origins) and all(
        site in _ALLOWED_SITES for site in sites
    )


def is_sent_by_our_page(headers: Headers) -> bool:
    """Return True if the server's own page sent the request.

    Requests that change something need this stricter check: a missing origin is not enough.
    """
    host = headers.get("host", "").lower()
    sites = headers.getlist("sec-fetch-site")
    return sites == ["same-origin"] and _is_origin_of(host, headers.get("origin", ""), sites)


def _is_origin_of(host: str, origin: str, sites: list[str]) -> bool:
    """Return True if the origin belongs to this host, or to a TLS proxy in front of it.

    A proxy may replace the Host header. An https origin is then accepted if the browser has sent
    ``Sec-Fetch-Site: same-origin`` (``sites``), which no page can forge. The proxy's TLS
    certificate rules out DNS rebinding.
    """
    is_proxy = origin.startswith("https://") and sites == ["same-origin"]
    return is_proxy or origin.lower() in (f"http://{host}", f"https://{host}")


def _header(scope: Scope, name: bytes) -> str:
    """Return the first header of this name, or an empty text."""
    for found, value in scope["headers"]:
        if found == name:
            return str(value, "latin-1")
    return ""


def guarded(
    app: ASGIApp,
    access: Access,
    refuse: Refuse = refuse_in_plain_text,
    probes: Collection[str] = (),
) -> ASGIApp:
    """Wrap an ASGI application in the checks of host name, origin and access token. The URL paths
    in ``probes`` need no token."""
    app = require_token(app, access, refuse, probes)
    return Guard(app, access.hosts, refuse if access.tokens is None else _and_close(refuse))


def require_known_host(
    app: ASGIApp, hosts: frozenset[str] | None, refuse: Refuse = refuse_in_plain_text
) -> ASGIApp:
    """Wrap an ASGI application in the check of the host name alone. None accepts all names."""
    if hosts is None:
        return app

    async def check_host(scope: Scope, receive: Receive, send: Send) -> None:
        error = _host_error(_header(scope, b"host").lower(), hosts)
        await (refuse(421, error, None) if error else app)(scope, receive, send)

    return check_host


def require_token(
    app: ASGIApp,
    access: Access,
    refuse: Refuse = refuse_in_plain_text,
    probes: Collection[str] = (),
) -> ASGIApp:
    """Wrap an ASGI application in the check of the access token alone, if the server has tokens.
    The URL paths in ``probes`` need none."""
    if access.tokens is None:
        return app
    return _TokenGuard(app, access.tokens, access.log, _and_close(refuse), probes)


def _and_close(refuse: Refuse) -> Refuse:
    def refuse_and_close(status: int, error: str, headers: Mapping[str, str] | None) -> ASGIApp:
        return refuse(status, error, {**(headers or {}), "connection": "close"})

    return refuse_and_close


@dataclass(frozen=True)
class _TokenGuard:
    """ASGI middleware that refuses requests without a valid token."""

    app: ASGIApp
    tokens: Tokens
    log: WarningLog
    refuse: Refuse
    probes: Collection[str]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        token = _read_token(_header(scope, b"authorization"))
        if scope["path"] in self.probes:
            await self.app(scope, receive, _closing(send))
        elif cause := self.tokens.refusal(token):
            self.log.refused((scope["client"] or [UNIX_PEER])[0], cause)
            await self.refuse(401, cause, _CHALLENGE)(scope, receive, send)
        elif scope["method"] == "GET":
            await self._serve_while_valid(token, scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _serve_while_valid(
        self, token: bytes, scope: Scope, receive: Receive, send: Send
    ) -> None:
        async def send_if_valid(message: Message) -> None:
            if message.get("more_body") and self.tokens.refusal(token):
                raise ResponseAborted
            await send(message)

        await self.app(scope, receive, send_if_valid)


def _read_token(authorization: str) -> bytes:
    scheme, _, value = authorization.encode("latin-1").partition(b" ")
    if scheme.lower() == b"basic":
        with suppress(ValueError):
            return b64decode(value).partition(b":")[2]
    return value.strip() if scheme.lower() == b"bearer" else b""


def _closing(send: Send) -> Send:
    """Wrap ``send`` so that the connection closes after the response. A client without a token then
    does not keep it."""

    async def send_and_close(message: Message) -> None:
        if message["type"] == "http.response.start":
            message["headers"] = [*message["headers"], (b"connection", b"close")]
        await send(message)

    return send_and_close
