"""Pass each HTTP request to a worker of the web application, and its response back unchanged."""

from contextlib import closing
from dataclasses import replace

from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from balancer.client.streams import CHUNK, END, ONE
from balancer.web.access import WarningLog
from balancer.web.gateway import health
from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.gateway.connection_pool import ConnectionPool, GatewayRequest, Stream
from balancer.web.gateway.http_request import read_caller_id, read_headers
from balancer.web.gateway.http_response import Refusal, to_response
from balancer.web.gateway.request_body import BodyMemory, read_body
from balancer.web.http_exchange import ResponseAborted
from balancer.wire.client_request import encode_payload
from balancer.wire.http_messages import VERSION, HttpRequest
from balancer.wire.reply import Reply

SAFE_METHODS = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})
"""A request with one of these changes no data (RFC 9110, 9.2.1)."""
IDEMPOTENT_METHODS = SAFE_METHODS | {"PUT", "DELETE"}
"""A request with one of these may run twice (RFC 9110, 9.2.2)."""
NO_WEBSOCKETS = "WebSockets are not supported: serve them with uvicorn"
APP_FAILED = PlainTextResponse("Internal Server Error", 500)
"""The text of the exception is only in the log, because it may tell secrets."""
ALL_BUSY = "no worker was free, and each open stream holds one: add workers"
NO_APP = "the worker serves no web application: start it with --app"


class AppRequests:
    """The ASGI application of a gateway whose workers serve a web application."""

    def __init__(
        self,
        clients: ConnectionPool,
        paths: ClusterPaths,
        probes: health.Health,
        log: WarningLog,
        retry_post: bool,
    ) -> None:
        self._clients = clients
        self._paths = paths
        self._probes = probes
        self._log = log
        self._repeatable = IDEMPOTENT_METHODS | ({"POST", "PATCH"} if retry_post else set())
        self._memory = BodyMemory()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            own_response = await self._pass_on(scope, receive, send)
        except Refusal as refusal:
            own_response = refusal.response()
        if own_response is not None:
            await own_response(scope, receive, send)

    async def _pass_on(self, scope: Scope, receive: Receive, send: Send) -> ASGIApp | None:
        """Send the application's response. Return one of the gateway if there is none to send."""
        headers, paths = read_headers(scope), self._paths
        if b"sec-websocket-key" in headers:
            self._log.warn("a request was refused", NO_WEBSOCKETS)
            return PlainTextResponse(f"{NO_WEBSOCKETS}\n", 501)
        paths.refuse_if_draining()
        with self._memory.share(
            body_max=paths.max_body_bytes, total_max=paths.queue_limit_bytes
        ) as share:
            packed = self._pack(scope, await read_body(receive, headers, share))
            packed.extra = read_caller_id(headers)
            with closing(self._clients.stream(packed, scope["delivered_bytes"])) as stream:
                del packed  # it may be large, and the stream long
                first = await stream.next_reply()
                share.release()
                if first.status not in (ONE, CHUNK):
                    return self._error_response(first, scope["method"])
                if type(first.body) is not list or len(first.body) not in (3, 4):
                    raise Refusal(502, NO_APP, "garbled", may_have_run=True)
                if first.body[0] == 404 and health.is_probe(scope, health.SHORT_PATHS):
                    return await self._probes.response(scope["path"])
                await _send_response(first, stream, send)
        return None

    def _error_response(self, reply: Reply, method: str) -> ASGIApp:
        """Return the response for an error of the cluster, with advice for HTTP."""
        if reply.reason == "handler_error":
            return APP_FAILED
        if reply.reason == "exhausted" and reply.may_have_run and method not in self._repeatable:
            error = f"its worker died or timed out, and a {method} runs at most once"
            reply = replace(reply, error=f"{error}; --retry-post lets POST and PATCH run again")
        elif reply.reason == "deadline" and not reply.attempts:
            self._log.warn("a request timed out in the queue", ALL_BUSY)
            reply = replace(reply, error=f"{reply.error} ({ALL_BUSY})")
        return to_response(reply)

    def _pack(self, scope: Scope, body: bytearray) -> GatewayRequest:
        request = HttpRequest(
            method=scope["method"],
            raw_path=scope["raw_path"],
            query_string=scope["query_string"],
            http_version=scope["http_version"],
            scheme=scope["scheme"],
            client=scope["client"],
            server=scope["server"],
            headers=scope["headers"],
            body=body,  # type: ignore[typeddict-item]  # msgpack packs it as bytes
            version=VERSION,
        )
        if scope["root_path"]:
            request["root_path"] = scope["root_path"]
        once = scope["method"] not in self._repeatable
        exclusive = self._paths.keeps_slow_workers and scope["method"] not in SAFE_METHODS
        payload = encode_payload(request)
        return GatewayRequest(payload, self._paths.deadline_s, once, exclusive=exclusive)


async def _send_response(first: Reply, stream: Stream, send: Send) -> None:
    """Send a whole response, or its chunks as fast as the client reads them."""
    status, headers, chunk, *text = first.body
    start = {"type": "http.response.start", "status": status, "headers": headers}
    await send({**start, "status_text": text[0]} if text else start)
    reply = first
    while reply.status == CHUNK and chunk is not None:
        await send({"type": "http.response.body", "body": chunk, "more_body": True})
        reply = await stream.next_reply()
        chunk = reply.body
    if reply.status not in (ONE, CHUNK, END):
        raise ResponseAborted
    await send({"type": "http.response.body", "body": chunk or b""})
    while reply.status == CHUNK:  # the application cleans up, and its worker is still busy
        reply = await stream.next_reply()
