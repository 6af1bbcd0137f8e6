"""The HTTP gateway's ASGI application: a POST goes to the workers, a GET describes them."""

from typing import Any

from starlette.requests import ClientDisconnect
from starlette.requests import Request as HttpRequest
from starlette.types import ASGIApp, Receive, Scope, Send

from balancer.client.calls_and_resending import PlainRequest, Request
from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.gateway.connection_pool import ConnectionPool
from balancer.web.gateway.documentation import Documentation
from balancer.web.gateway.http_request import RawHeaders, read_headers, read_options, read_payload
from balancer.web.gateway.http_response import Refusal, to_response, with_request_id
from balancer.web.gateway.request_body import BodyMemory, while_connected
from balancer.web.gateway.streamed_response import ChunkFormat, StreamedResponse, accepted_format
from balancer.wire.reply import Reply


class Application:
    """Passes each POST on to the cluster, and answers each GET with documentation."""

    def __init__(
        self, clients: ConnectionPool, paths: ClusterPaths, documentation: Documentation
    ) -> None:
        self._clients = clients
        self._paths = paths
        self._documentation = documentation
        self._memory = BodyMemory()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request, headers = HttpRequest(scope, receive), read_headers(scope)
        if request_id := headers.get(b"x-request-id") or headers.get(b"idempotency-key"):
            send = with_request_id(send, request_id)
        try:
            response = await self._respond(request, headers)
        except Refusal as refusal:
            response = refusal.response()
        except ClientDisconnect:
            return
        await response(scope, receive, send)

    async def _respond(self, request: HttpRequest, headers: RawHeaders) -> ASGIApp:
        if request.method != "POST":
            return self._documentation.respond(request, headers)
        if self._paths.is_draining:
            raise _draining()
        options = read_options(
            headers, default_timeout_s=self._paths.deadline_s, max_s=self._paths.deadline_max_s
        )
        path = request.scope["path"]
        if not self._paths.has(path):
            options["timeout_s"] = await self._paths.wait_for(path, options["timeout_s"])
        route = path[1:] or None
        with self._memory.share(
            body_max=self._paths.max_body_bytes, total_max=self._paths.queue_limit_bytes
        ) as share:
            packed = _pack(await read_payload(request, headers, share), route=route, **options)
            if self._clients.is_closed:
                raise _draining()
            format = accepted_format(headers.get(b"accept", b""))
            asking = self._clients.send(packed) if format is None else self._stream(packed, format)
            answer = await while_connected(request.receive, asking)
        if not isinstance(answer, Reply):
            return answer
        if answer.reason == "no_route":
            raise self._paths.not_found(path)
        if self._clients.is_closed and _was_refused_unrun(answer):
            raise _draining()  # the balancer had refused it, and no other one has started
        return to_response(answer)

    async def _stream(self, packed: Request, format: ChunkFormat) -> Reply | StreamedResponse:
        """Send the request to the cluster. Return a streaming response as soon as the first chunk
        has arrived, or else the reply with the error."""
        response = StreamedResponse(self._clients.stream(packed), format)
        return await response.begin() or response


def _pack(payload: Any, **options: Any) -> Request:
    try:
        return PlainRequest.pack(payload, **options)
    except (TypeError, ValueError, OverflowError) as error:
        raise Refusal(400, str(error)) from None


def _was_refused_unrun(reply: Reply) -> bool:
    return reply.reason == "connection_lost" and not reply.may_have_run


def _draining() -> Refusal:
    error = "the cluster is about to stop"
    return Refusal(503, error, "draining", headers={"Retry-After": "1"})
