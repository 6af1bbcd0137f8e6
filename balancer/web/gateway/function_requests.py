"""Serve plain functions over HTTP: a POST goes to the workers, a GET describes them."""

from contextlib import closing
from typing import Any

from starlette.requests import Request as HttpRequest
from starlette.types import Receive, Scope, Send

from balancer.client.call import PackedRequest
from balancer.web.access import WarningLog
from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.gateway.connection_pool import ConnectionPool, GatewayRequest
from balancer.web.gateway.documentation import Documentation
from balancer.web.gateway.http_request import (
    RawHeaders,
    read_caller,
    read_headers,
    read_options,
    read_payload,
)
from balancer.web.gateway.http_response import Refusal, to_response, with_request_id
from balancer.web.gateway.request_body import BodyMemory, log_if_too_large
from balancer.web.gateway.streamed_response import StreamedResponse, accepted_format
from balancer.wire.reply import Reply


class FunctionRequests:
    """Passes each POST on to the cluster, and answers each GET with documentation."""

    def __init__(
        self,
        clients: ConnectionPool,
        paths: ClusterPaths,
        documentation: Documentation,
        log: WarningLog,
    ) -> None:
        self._clients = clients
        self._paths = paths
        self._documentation = documentation
        self._log = log
        self._memory = BodyMemory()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = read_headers(scope)
        response = None
        if request_id := headers.get(b"x-request-id") or headers.get(b"idempotency-key"):
            send = with_request_id(send, request_id)
        try:
            if scope["method"] != "POST":
                response = self._documentation.respond(HttpRequest(scope), headers)
            elif reply := await self._call(scope, headers, receive, send):
                if reply.reason == "no_route":
                    raise self._paths.not_found(scope["path"])
                log_if_too_large(self._log, reply.status, self._paths.max_body_bytes)
                response = to_response(reply)
        except Refusal as refusal:
            log_if_too_large(self._log, refusal.status, self._paths.max_body_bytes)
            response = refusal.response()
        if response is not None:
            await response(scope, receive, send)

    async def _call(
        self, scope: Scope, headers: RawHeaders, receive: Receive, send: Send
    ) -> Reply | None:
        """Call the function, and return its reply. Return None after a streamed response."""
        paths = self._paths
        path = scope["path"]
        paths.refuse_if_draining()
        options = read_options(
            headers, default_timeout_s=paths.deadline_s, max_s=paths.deadline_max_s
        )
        if not paths.has(path):
            options["timeout_s"] = await paths.wait_for(path, options["timeout_s"])
        with self._memory.share(
            body_max=paths.max_body_bytes, total_max=paths.queue_limit_bytes
        ) as share:
            packed = _pack(await read_payload(receive, headers, share), path[1:] or None, options)
            packed.extra = read_caller(headers, with_trace=self._paths.passes_traces)
            format = accepted_format(headers.get(b"accept", b""))
            if format is None:
                return await self._clients.send(packed)
            with closing(self._clients.stream(packed, scope["delivered_bytes"])) as stream:
                del packed  # it may be large, and the stream long
                response = StreamedResponse(stream, format)
                error = response.begin(await stream.next_reply())
                share.release()
                if error is None:
                    await response.send_all(send)
                return error


def _pack(payload: Any, route: str | None, options: dict[str, Any]) -> PackedRequest:
    try:
        return GatewayRequest.pack(payload, route=route, **options)
    except (TypeError, ValueError, OverflowError) as error:
        raise Refusal(400, str(error)) from None
