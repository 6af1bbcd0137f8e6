"""Pass each HTTP request to a worker of the web application, and its response back unchanged."""

import asyncio
import os
from contextlib import closing
from dataclasses import replace
from typing import Any

from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from balancer.client.streams import CHUNK, END, ONE
from balancer.web.access import WarningLog
from balancer.web.gateway import health, own_errors
from balancer.web.gateway.cluster_paths import TIMEOUT_MIN_S, ClusterPaths
from balancer.web.gateway.connection_pool import ConnectionPool, GatewayRequest, GatewayStream
from balancer.web.gateway.http_request import RawHeaders, read_caller, read_headers
from balancer.web.gateway.http_response import Refusal, to_response
from balancer.web.gateway.large_bodies.shared_files import RequestFiles, SharedFiles
from balancer.web.gateway.large_bodies.temporary_files import BodyFile, NoRoom, TemporaryFiles
from balancer.web.gateway.large_bodies.unsent_bodies import UnsentBodies
from balancer.web.gateway.large_bodies.upload_queue import UploadQueue
from balancer.web.gateway.request_body import check_size, log_if_too_large, read_upload
from balancer.web.http_exchange import PIECE_BYTES, ResponseAborted
from balancer.wire.client_request import encode_payload
from balancer.wire.http_messages import VERSION, HttpRequest
from balancer.wire.reply import Reply

SAFE_METHODS = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})
"""A request with one of these changes no data (RFC 9110, 9.2.1)."""
IDEMPOTENT_METHODS = SAFE_METHODS | {"PUT", "DELETE"}
"""A request with one of these may run twice (RFC 9110, 9.2.2)."""
NO_WEBSOCKETS = "WebSockets are not supported: serve them with uvicorn"
APP_FAILED = "Internal Server Error"
"""The text of the exception is only in the log, because it may tell secrets."""
ALL_BUSY = (
    "no worker was free: if they hold open streams, add workers or raise --concurrency; "
    "else see in the log what held them"
)
NO_TURN = "other uploads filled the queue until the deadline: raise --queue-limit-bytes"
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
        runtime_directory: str,
    ) -> None:
        self._clients = clients
        self._paths = paths
        self._probes = probes
        self._log = log
        self._repeatable = IDEMPOTENT_METHODS | ({"POST", "PATCH"} if retry_post else set())
        self._files = TemporaryFiles(runtime_directory, paths)
        self._shared = SharedFiles(runtime_directory, self._files)
        self._directory = os.fsencode(runtime_directory)
        self._uploads = UploadQueue(paths)
        self._unsent = UnsentBodies(self._files, log)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            own_response = await self._pass_on(scope, receive, send)
        except NoRoom as error:
            self._log.warn(f"an upload to {self._files.directory} got a 507", str(error))
            own_response = Refusal(507, str(error), "no_room").response()
        except Refusal as refusal:
            log_if_too_large(self._log, refusal.status, self._paths.max_body_bytes)
            own_response = refusal.response()
        if own_response is not None:
            await own_response(scope, receive, send)

    async def _pass_on(self, scope: Scope, receive: Receive, send: Send) -> ASGIApp | None:
        """Send the application's response. Return one of the gateway if there is none to send."""
        headers = read_headers(scope)
        paths = self._paths
        if b"sec-websocket-key" in headers:
            self._log.warn("a request was refused", NO_WEBSOCKETS)
            own_errors.count(501)
            return PlainTextResponse(f"{NO_WEBSOCKETS}\n", 501)
        paths.refuse_if_draining()
        with closing(self._shared.begin_request()) as files:
            body = await read_upload(receive, headers, paths.max_body_bytes, self._files)
            if isinstance(body, BodyFile):
                files.upload = body
            stream, first = await self._ask(scope, headers, body, files)
            with closing(stream):
                if first.status not in (ONE, CHUNK):
                    return self._error_response(first, scope["method"])
                if type(first.body) is not list or len(first.body) not in (3, 4, 5):
                    raise Refusal(502, NO_APP, "garbled", may_have_run=True)
                if first.body[0] == 404 and health.is_probe(scope, health.SHORT_PATHS):
                    return await self._probes.response(scope["path"])
                await self._send_response(first, stream, files, send)
        return None

    async def _ask(
        self, scope: Scope, headers: RawHeaders, body: bytearray | BodyFile, files: RequestFiles
    ) -> tuple[GatewayStream, Reply]:
        """Send the request. Return its stream, which the caller closes, and the first reply."""
        paths = self._paths
        request = _request_of(scope)
        if paths.has_only_local_workers:
            request["files"] = self._directory, files.token
        if not isinstance(body, BodyFile):
            request["body"] = body  # type: ignore[typeddict-item]  # msgpack packs it as bytes
        elif paths.has_only_local_workers:
            request["body_bytes"] = body.size_bytes
        else:
            return await self._ask_in_turn(scope, headers, request, body)
        return await self._begin_stream(scope, headers, request, paths.deadline_s)

    async def _ask_in_turn(
        self, scope: Scope, headers: RawHeaders, request: HttpRequest, body: BodyFile
    ) -> tuple[GatewayStream, Reply]:
        """Send an upload within the message, because a worker on another machine may get it."""
        check_size(body.size_bytes, self._paths.max_body_bytes)  # a reload may have lowered it
        clock = asyncio.get_running_loop().time
        deadline = clock() + self._paths.deadline_s
        try:
            async with self._uploads.turn(body.size_bytes, deadline):
                request["body"] = bytes(await body.read(0, body.size_bytes))
                body.close()
                left_s = max(deadline - clock(), TIMEOUT_MIN_S)
                return await self._begin_stream(scope, headers, request, left_s)
        except TimeoutError:
            self._log.warn("an upload timed out", NO_TURN)
            raise Refusal(504, NO_TURN, "deadline") from None

    async def _begin_stream(
        self, scope: Scope, headers: RawHeaders, request: HttpRequest, timeout_s: float
    ) -> tuple[GatewayStream, Reply]:
        once = scope["method"] not in self._repeatable
        exclusive = self._paths.keeps_slow_workers and scope["method"] not in SAFE_METHODS
        packed = GatewayRequest(encode_payload(request), timeout_s, once, exclusive=exclusive)
        packed.extra = read_caller(headers, with_trace=self._paths.passes_traces)
        request.pop("body", None)  # the packed request has a copy
        stream = self._clients.stream(packed, scope["delivered_bytes"])
        try:
            return stream, await stream.next_reply()
        except BaseException:
            stream.close()
            raise

    async def _send_response(
        self, first: Reply, stream: GatewayStream, files: RequestFiles, send: Send
    ) -> None:
        """Send a whole response, or its chunks as fast as the client reads them."""
        content = first.body.pop(2)  # only ``UnsentBodies`` may keep large bytes
        status, headers, *more = first.body
        text = more[0] if more else b""
        has_ended = len(more) == 2
        start = {"type": "http.response.start", "status": status, "headers": headers}
        await send({**start, "status_text": text} if text else start)
        if first.status == ONE:
            if files.upload is not None:
                files.upload.close()
            if type(content) is bytes and len(content) <= PIECE_BYTES:
                return await send({"type": "http.response.body", "body": content})
            part = files.part_of(content)
            content = None
            return await self._unsent.send(part, send, is_last=True)
        if has_ended or not isinstance(content, bytes):
            # The body is complete, so its worker need not wait for the client.
            part = files.part_of(content)
            content = None
            async with asyncio.TaskGroup() as group:
                group.create_task(_read_to_end(stream))
                await self._unsent.send(part, send, is_last=has_ended)
            return await send({"type": "http.response.body"})  # ignored if it has ended
        status = CHUNK
        while status == CHUNK and content is not None:
            part = files.part_of(content)
            content = None
            await self._unsent.send(part, send, is_last=False)
            status, content = _status_and_body(await stream.next_reply())
        if status not in (CHUNK, END):
            raise ResponseAborted
        await send({"type": "http.response.body", "body": content or b""})
        if status == CHUNK:
            await _read_to_end(stream)

    def _error_response(self, reply: Reply, method: str) -> ASGIApp:
        """Return the response for an error of the cluster, with advice for HTTP."""
        log_if_too_large(self._log, reply.status, self._paths.max_body_bytes)
        if reply.reason == "handler_error":
            return PlainTextResponse(APP_FAILED, 500, {"x-request-id": reply.request})
        if reply.reason == "exhausted" and reply.may_have_run and method not in self._repeatable:
            error = f"its worker died or timed out, and a {method} runs at most once"
            reply = replace(reply, error=f"{error}; --retry-post lets POST and PATCH run again")
        elif reply.reason == "deadline" and not reply.attempts:
            self._log.warn("a request timed out in the queue", ALL_BUSY)
            reply = replace(reply, error=f"{reply.error} ({ALL_BUSY})")
        return to_response(reply)


def _request_of(scope: Scope) -> HttpRequest:
    """Return the request for the worker, still without its body."""
    request = HttpRequest(
        method=scope["method"],
        raw_path=scope["raw_path"],
        query_string=scope["query_string"],
        http_version=scope["http_version"],
        scheme=scope["scheme"],
        client=scope["client"],
        server=scope["server"],
        headers=scope["headers"],
        version=VERSION,
    )
    if scope["root_path"]:
        request["root_path"] = scope["root_path"]
    return request


async def _read_to_end(stream: GatewayStream) -> None:
    """Wait for an application that goes on after its complete body. Its worker is still busy."""
    while (await stream.next_reply()).status == CHUNK:
        pass


def _status_and_body(reply: Reply) -> tuple[int, Any]:
    return reply.status, reply.body
