"""Take the client, the scheme and the prefix of a request from the headers of a proxy."""

from typing import Any
from urllib.parse import unquote_to_bytes

from uvicorn.middleware.proxy_headers import ProxyHeadersMiddleware

from balancer.wire.http_messages import HttpRequest

_UNIX_PEER = ("127.0.0.1", 0)
"""The peer of a Unix socket has no address. It is trusted if this one is."""


class TrustedProxies:
    """Applies X-Forwarded-For, X-Forwarded-Proto and SCRIPT_NAME if the peer is in ``networks``."""

    def __init__(self, networks: str) -> None:
        self._middleware: Any = ProxyHeadersMiddleware(_do_nothing, networks)

    async def apply(self, request: HttpRequest) -> None:
        scope: Any = {**request, "type": "http", "client": request["client"] or _UNIX_PEER}
        if scope["client"][0] in self._middleware.trusted_hosts:
            if prefix := _prefix(dict(scope["headers"]).get(b"script_name", b"")):
                request["root_path"] = prefix
            await self._middleware(scope, None, None)  # it changes the scope
            request["scheme"] = scope["scheme"]
            request["client"] = None if scope["client"] is _UNIX_PEER else scope["client"]


async def _do_nothing(*_: object) -> None:
    pass


def _prefix(header: bytes) -> str:
    """Decode the header like the path of a request. Return an empty text if it is no path."""
    prefix = unquote_to_bytes(header).decode(errors="replace").rstrip("/")
    return prefix if prefix.startswith("/") else ""
