"""Handle the actions that a user can take on a worker from the dashboard's page: drain, ready,
restart and kill. They require the admin token, and are carried out by the launcher."""

import hmac
import json
from collections.abc import Awaitable, Callable, Collection
from functools import partial

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

from balancer.protocol.control.channel import Message
from balancer.protocol.control.queries import NotRunning
from balancer.web.dashboard.public_fields import escaped_text
from balancer.web.guards import is_sent_by_our_page

ACTIONS = ("drain", "ready", "restart", "kill")
BODY_BYTES_MAX = 4 * 1024
NAME_CHARACTERS_MAX = 200

Ask = Callable[[Message], Awaitable[Message]]


def _check_permission(request: Request, token: str, proxy_hosts: Collection[str]) -> None:
    """Raise HTTPException unless the dashboard's own page sent the request with this token."""
    if not is_sent_by_our_page(request.headers, proxy_hosts):
        raise HTTPException(403, "only the dashboard's own page may send this request")
    if not hmac.compare_digest(_token_of(request).encode(), token.encode()):
        raise HTTPException(401, "wrong token", {"www-authenticate": "Bearer"})
    content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if content_type != "application/json":
        raise HTTPException(415, "the body must be application/json")


def _token_of(request: Request) -> str:
    """Return the admin token of a request, from ``X-Admin-Token`` or else as a bearer token. The
    page uses the separate header, because ``Authorization`` may hold the password for a proxy."""
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    return request.headers.get("x-admin-token", token if scheme.lower() == "bearer" else "")


def admin_routes(token: str, proxy_hosts: Collection[str], ask: Ask) -> list[Route]:
    """Return the routes /admin/ACTION, which pass an action on a worker to the launcher. ``ask``
    sends a request to the cluster and raises NotRunning if there is no reply."""
    return [
        Route(f"/admin/{action}", partial(_act, action, token, proxy_hosts, ask), methods=["POST"])
        for action in ACTIONS
    ]


async def _act(
    action: str, token: str, proxy_hosts: Collection[str], ask: Ask, request: Request
) -> Response:
    try:
        _check_permission(request, token, proxy_hosts)
        target = _target_in(await _body_of(request))
        reply = await ask({"op": action, **target, "by": "dashboard"})
    except HTTPException as refused:
        return JSONResponse({"error": refused.detail}, refused.status_code, refused.headers)
    except NotRunning:
        return JSONResponse({"error": "the cluster does not answer"}, 503)
    if "error" in reply:
        return JSONResponse({"error": escaped_text(str(reply["error"]))}, 409)
    did = escaped_text(str(reply.get("did")))
    return JSONResponse({"did": did, "changed": bool(reply.get("changed"))})


async def _body_of(request: Request) -> bytes:
    body = b""
    try:
        async for chunk in request.stream():
            body += chunk
            if len(body) > BODY_BYTES_MAX:
                raise HTTPException(413, "the body exceeds 4 KiB")
    except ClientDisconnect:
        raise HTTPException(400, "the body is incomplete") from None
    return body


def _target_in(body: bytes) -> Message:
    """Return the worker that the body names, and the pid if it names one. The launcher checks the
    pid."""
    try:
        asked = json.loads(body)
    except ValueError, RecursionError:
        raise HTTPException(400, "the body is not valid JSON") from None
    worker = asked.get("worker") if isinstance(asked, dict) else None
    if not isinstance(worker, str) or not 0 < len(worker) <= NAME_CHARACTERS_MAX:
        raise HTTPException(400, 'the body must be {"worker": name}')
    return {key: asked[key] for key in ("worker", "pid") if key in asked}
