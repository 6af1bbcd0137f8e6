"""Require a token with each request: as a bearer token, or as the password that a browser sends."""

import asyncio
from base64 import b64decode
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from balancer.web.access import Access, Tokens, WarningLog
from balancer.web.cross_site_guard import Guard, Refuse, refuse_in_plain_text

SKIP_BODY_S = 1.0
_CHALLENGE = {"www-authenticate": 'Basic realm="failover-cluster"'}


def guarded(
    app: ASGIApp,
    access: Access,
    refuse: Refuse = refuse_in_plain_text,
    probes: Collection[str] = (),
) -> ASGIApp:
    """Return the application behind all its guards. The paths in ``probes`` need no token."""
    if access.tokens is None:
        return Guard(app, access.hosts, refuse)

    def refuse_and_close(status: int, error: str, headers: Mapping[str, str] | None) -> ASGIApp:
        return refuse(status, error, {**(headers or {}), "connection": "close"})

    app = _TokenGuard(app, access.tokens, access.log, refuse_and_close, probes)
    return Guard(app, access.hosts, refuse_and_close)


class _TokenRemoved(Exception):
    """Ends a response that would otherwise go on for ever."""


@dataclass(frozen=True)
class _TokenGuard:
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
    """End the connection after the response, so that a client without a token does not keep it."""

    async def send_and_close(message: Message) -> None:
        if message["type"] == "http.response.start":
            message["headers"] = [*message["headers"], (b"connection", b"close")]
        await send(message)

    return send_and_close


async def _skip_body(receive: Receive) -> None:
    """Drop the body. A client that still sends would see a reset in place of the response."""
    with suppress(TimeoutError):
        async with asyncio.timeout(SKIP_BODY_S):
            while (await receive()).get("more_body"):
                pass
