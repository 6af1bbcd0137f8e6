"""ASGI middleware that takes the client, the scheme and the prefix from the headers of a proxy."""

from urllib.parse import unquote_to_bytes

from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn.middleware.proxy_headers import ProxyHeadersMiddleware

_UNIX_PEER = ("127.0.0.1", 0)
"""The peer of a Unix socket has no address. It is trusted if this one is."""


class TrustedProxies:
    """Applies X-Forwarded-For, X-Forwarded-Proto and SCRIPT_NAME if the peer is in ``networks``."""

    def __init__(self, app: ASGIApp, networks: str) -> None:
        self._app = app
        self._forwarded = ProxyHeadersMiddleware(self._call_app, networks)  # type: ignore[arg-type]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        scope["client"] = scope["client"] or _UNIX_PEER
        if scope["client"][0] in self._forwarded.trusted_hosts:
            scope["root_path"] = _prefix(dict(scope["headers"]).get(b"script_name", b""))
        await self._forwarded(scope, receive, send)  # type: ignore[arg-type]

    async def _call_app(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["client"] is _UNIX_PEER:  # no header has named the client
            scope["client"] = None
        await self._app(scope, receive, send)


def _prefix(header: bytes) -> str:
    """Decode the header like the path of a request. Return an empty text if it is no path."""
    prefix = unquote_to_bytes(header).decode(errors="replace").rstrip("/")
    return prefix if prefix.startswith("/") else ""
