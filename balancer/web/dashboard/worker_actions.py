"""Handle the worker actions of the page: drain, ready, restart, kill. They require a token."""

import hmac
import json
from collections.abc import Awaitable, Callable
from typing import Any

from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

from balancer.control.channel import Message
from balancer.control.queries import NotRunning
from balancer.web.dashboard.public_fields import escaped_text
from balancer.web.guards import is_sent_by_our_page

ACTIONS = ("drain", "ready", "restart", "kill")
BODY_BYTES_MAX = 4 * 1024
NAME_CHARACTERS_MAX = 200

Ask = Callable[[Message], Awaitable[Message]]


class Refused(Exception):
    """Raised to answer an admin request with this HTTP status and error text."""

    def __init__(self, status: int, error: str) -> None:
        super().__init__(error)
        self.status = status


class AdminToken:
    """The token that permits actions on workers."""

    def __init__(self, token: str) -> None:
        self._token = token

    def check(self, request: Request) -> None:
        """Raise Refused unless the dashboard's own page sent the request with this token."""
        if not is_sent_by_our_page(request.headers):
            raise Refused(403, "only the dashboard's own page may send this request")
        if not hmac.compare_digest(_token_of(request).encode(), self._token.encode()):
            raise Refused(401, "wrong token")
        content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
        if content_type != "application/json":
            raise Refused(415, "the body must be application/json")


def _token_of(request: Request) -> str:
    """Return the token. The page sends it in a header of its own, because the password of a proxy
    occupies ``Authorization``."""
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    return request.headers.get("x-admin-token", token if scheme.lower() == "bearer" else "")


class Admin:
    """The routes /admin/ACTION, which pass an action on a worker to the launcher."""

    def __init__(self, token: str, ask: Ask) -> None:
        """Create the routes. ``ask`` sends a request to the cluster and raises NotRunning if there
        is no reply."""
        self._admin_token = AdminToken(token)
        self._ask = ask
        self.routes = [
            Route(f"/admin/{action}", self._route_to(action), methods=["POST"])
            for action in ACTIONS
        ]

    def _route_to(self, action: str) -> Callable[[Request], Awaitable[Response]]:
        async def act(request: Request) -> Response:
            try:
                self._admin_token.check(request)
                worker = _worker_in(await _body_of(request))
                return JSONResponse(await self._pass_on(action, worker))
            except Refused as refused:
                challenge = {"www-authenticate": "Bearer"} if refused.status == 401 else None
                return JSONResponse({"error": str(refused)}, refused.status, challenge)

        return act

    async def _pass_on(self, action: str, worker: str) -> dict[str, Any]:
        try:
            reply = await self._ask({"op": action, "worker": worker, "by": "dashboard"})
        except NotRunning:
            raise Refused(503, "the cluster does not answer") from None
        if "error" in reply:
            raise Refused(409, escaped_text(str(reply["error"])))
        return {"did": escaped_text(str(reply.get("did"))), "changed": bool(reply.get("changed"))}


async def _body_of(request: Request) -> bytes:
    body = b""
    try:
        async for chunk in request.stream():
            body += chunk
            if len(body) > BODY_BYTES_MAX:
                raise Refused(413, "the body exceeds 4 KiB")
    except ClientDisconnect:
        raise Refused(400, "the body is incomplete") from None
    return body


def _worker_in(body: bytes) -> str:
    try:
        asked = json.loads(body)
    except (ValueError, RecursionError):
        raise Refused(400, "the body is not valid JSON") from None
    worker = asked.get("worker") if isinstance(asked, dict) else None
    if not isinstance(worker, str) or not 0 < len(worker) <= NAME_CHARACTERS_MAX:
        raise Refused(400, 'the body must be {"worker": name}')
    return worker
