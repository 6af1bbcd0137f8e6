"""ASGI middleware that refuses requests without the token, and those of other web pages.

The token comes as a bearer token, or as the password that a browser sends.

A browser lets every page send requests to every address that the browser can reach, also to this
one. Therefore:

- The ``Host`` header must be a known name. This stops DNS rebinding.
- The request must not come from another page, whatever its method.
- The response headers forbid other pages to read or to frame the response.
"""

import asyncio
from base64 import b64decode
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass

from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from balancer.web.access import Access, Tokens, WarningLog

SKIP_BODY_S = 1.0
_CHALLENGE = {"www-authenticate": 'Basic realm="failover-cluster"'}


METHODS = ("GET", "HEAD", "POST")
HEAD_BYTES_MAX = 8 * 1024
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
    """ASGI middleware that refuses requests with a wrong host name, method or origin, or with
    oversized headers. It adds security headers to every response."""

    app: ASGIApp
    hosts: frozenset[str] | None
    """The accepted host names, or None to accept all."""
    refuse: Refuse = refuse_in_plain_text

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                own = [one for one in message["headers"] if one[0] not in _ENCODED_HEADERS]
                message["headers"] = [*own, *_ENCODED_HEADERS.items()]
            await send(message)

        refusal = self._refusal(scope)
        await (refusal or self.app)(scope, receive, send_with_headers)

    def _refusal(self, scope: Scope) -> ASGIApp | None:
        headers = Headers(scope=scope)
        if _head_bytes(scope) > HEAD_BYTES_MAX:
            return self.refuse(431, "the request head exceeds 8 KiB", None)
        host = headers.get("host", "").lower()
        if self.hosts is not None and self.hosts.isdisjoint((host, host.rpartition(":")[0])):
            known = ", ".join(sorted(self.hosts))
            fix = "give the name of a proxy with --allowed-hosts"
            return self.refuse(421, f"unknown host name: this server is {known}; {fix}", None)
        if scope["method"] not in METHODS:
            allowed = ", ".join(METHODS)
            return self.refuse(405, f"method not allowed: use {allowed}", {"allow": allowed})
        if not _is_ours(headers, host):
            return self.refuse(403, "requests from other web pages are not allowed", None)
        return None


def _is_ours(headers: Headers, host: str) -> bool:
    """Return False if the headers show that a web page of another site sent the request.

    ``Sec-Fetch-Site: none`` means that the user typed the address or opened a bookmark. Programs
    other than browsers send neither header.
    """
    origins, sites = headers.getlist("origin"), headers.getlist("sec-fetch-site")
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


def _head_bytes(scope: Scope) -> int:
    """Return the approximate size of the request line and the headers.

    The parser applies its own limit only to incomplete heads. A head that arrives in one chunk has
    to be checked here.
    """
    head = sum(len(name) + len(value) + 4 for name, value in scope["headers"])
    return head + len(scope["raw_path"]) + len(scope["query_string"])


def guarded(
    app: ASGIApp,
    access: Access,
    refuse: Refuse = refuse_in_plain_text,
    probes: Collection[str] = (),
) -> ASGIApp:
    """Wrap an ASGI application in the checks of host name, origin and access token. The URL paths
    in ``probes`` need no token."""
    if access.tokens is None:
        return Guard(app, access.hosts, refuse)

    def refuse_and_close(status: int, error: str, headers: Mapping[str, str] | None) -> ASGIApp:
        return refuse(status, error, {**(headers or {}), "connection": "close"})

    app = _TokenGuard(app, access.tokens, access.log, refuse_and_close, probes)
    return Guard(app, access.hosts, refuse_and_close)


class _TokenRemoved(Exception):
    """Raised to end a streaming response whose token is no longer in the token file."""


@dataclass(frozen=True)
class _TokenGuard:
    """ASGI middleware that refuses requests without a valid token."""

    app: ASGIApp
    tokens: Tokens
    log: WarningLog
    refuse: Refuse
    probes: Collection[str]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = Headers(scope=scope)
        token = _read_token(headers.get("authorization", ""))
        if scope["path"] in self.probes:
            await self.app(scope, receive, _closing(send))
        elif cause := self.tokens.refusal(token):
            self.log.refused((scope["client"] or ["an unknown address"])[0], cause)
            if "expect" not in headers:
                await _skip_body(receive)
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
                raise _TokenRemoved
            await send(message)

        try:
            await self.app(scope, receive, send_if_valid)
        except* _TokenRemoved:
            await send({"type": "http.response.body"})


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


async def _skip_body(receive: Receive) -> None:
    """Read and drop the request body. Otherwise a client that still sends would see a reset in
    place of the response."""
    with suppress(TimeoutError):
        async with asyncio.timeout(SKIP_BODY_S):
            while (await receive()).get("more_body"):
                pass
