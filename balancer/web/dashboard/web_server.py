"""The dashboard's web server and its routes: the page, JSON, metrics, health checks and actions."""

import asyncio
import socket
from collections.abc import Sequence
from pathlib import Path

from prometheus_client.exposition import generate_latest
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route, Router
from starlette.types import ASGIApp

from balancer.protocol.control.channel import Message
from balancer.protocol.control.readiness import IN_ROTATION, why_not_ready
from balancer.web.access import Access
from balancer.web.address import is_local
from balancer.web.connection_limits import HttpServer, LimitedProtocol
from balancer.web.dashboard.asgi_handler import answer_with
from balancer.web.dashboard.event_stream import LiveState, TooManyViewers
from balancer.web.dashboard.metrics import StatusCollector
from balancer.web.dashboard.worker_actions import admin_routes
from balancer.web.guards import Guard
from balancer.web.server_process import Commands

_PAGE = Path(__file__).parent / "page"
_METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"
_NOT_FOUND = "Not Found. The dashboard has /, /healthz, /readyz, /metrics and /status.json.\n"
_ONLY_METRICS = "only /metrics, /healthz and /readyz are served"
_TYPES = {
    ".html": "text/html",
    ".css": "text/css",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
}


class Application:
    """The dashboard's ASGI application: the page, the status, the metrics and the health checks."""

    def __init__(self, state: LiveState, token: str | None, access: Access) -> None:
        self._state = state
        self._collector = StatusCollector(lambda: state.history.status)
        metrics_and_probes = [
            Route("/metrics", self._metrics),
            Route("/healthz", self._healthz),
            Route("/readyz", self._readyz),
        ]
        self.asgi_without_page: ASGIApp = Router(
            metrics_and_probes,
            redirect_slashes=False,
            default=PlainTextResponse(f"{_ONLY_METRICS}: {_page_needs(access)}\n", 403),
        )
        self.asgi: ASGIApp = Router(
            [
                *_page_routes(),
                *metrics_and_probes,
                Route("/status.json", self._status),
                Route("/stream", self._stream),
                Route("/worker/{name}.json", self._worker),
                *(admin_routes(token, access.proxy_hosts, state.watcher.ask) if token else ()),
            ],
            redirect_slashes=False,
            default=PlainTextResponse(_NOT_FOUND, 404),
        )

    async def _metrics(self, _: Request) -> Response:
        return Response(generate_latest(self._collector), media_type=_METRICS_TYPE)

    async def _healthz(self, _: Request) -> Response:
        return PlainTextResponse("ok\n")

    async def _readyz(self, _: Request) -> Response:
        status = self._state.history.status
        if status is None:
            return PlainTextResponse("the cluster does not answer\n", 503)
        if trouble := why_not_ready(status):
            return PlainTextResponse(f"{trouble}\n", 503)
        ready = sum(worker["state"] in IN_ROTATION for worker in status["workers"])
        return PlainTextResponse(
            f"{ready} in rotation\n" if ready else "starts a worker on demand\n"
        )

    async def _status(self, _: Request) -> Response:
        status = self._state.history.status
        if status is None:
            return JSONResponse({"error": "the cluster does not answer"}, 503)
        return JSONResponse(status)

    async def _worker(self, request: Request) -> Response:
        worker = self._state.history.worker(request.path_params["name"])
        if worker is None:
            return JSONResponse({"error": "there is no such worker"}, 404)
        return JSONResponse(worker)

    async def _stream(self, request: Request) -> Response:
        media_type = "text/event-stream"
        if request.method == "HEAD":
            return Response(media_type=media_type)
        try:
            viewer = self._state.add_viewer()
        except TooManyViewers:
            return PlainTextResponse("too many viewers are connected\n", 503)
        # Without this header, an NGINX proxy would buffer the events.
        headers = {"x-accel-buffering": "no"}
        return StreamingResponse(self._state.viewers.read(viewer), 200, headers, media_type)


def _page_needs(access: Access) -> str:
    certificate, key, token = map(access.where_to_set, ("tls_cert", "tls_key", "token"))
    return (
        f"on an address other than loopback, the dashboard's page needs {certificate}, {key} and "
        f"{token}"
    )


def _page_routes() -> Sequence[Route]:
    """Return a route for each file of the page. The files are read at the start, so a request
    cannot name any other file."""
    routes = [_page_route(f"/page/{file.name}", file) for file in sorted(_PAGE.iterdir())]
    return [_page_route("/", _PAGE / "index.html"), *routes]


def _page_route(path: str, file: Path) -> Route:
    content = file.read_bytes()
    media_type = _TYPES[file.suffix]

    async def serve(_: Request) -> Response:
        return Response(content, media_type=media_type)

    return Route(path, serve)


async def serve(
    configuration: Message, access: Access, listener: socket.socket, commands: Commands
) -> None:
    """Serve until the process is killed or a task fails; the launcher then starts a new process."""
    token = configuration["token"]
    state = LiveState(configuration["name"], is_admin=bool(token), hides_errors=access.hides_errors)
    application = Application(state, token, access)
    if is_local(listener) or (access.certificate and access.tokens):
        app = application.asgi
    else:
        # Other machines can reach the server, but it lacks TLS or a token (--allow-plain-http
        # permits this). Serve only metrics and health checks then. Not even local clients get the
        # page, because a proxy can make any client look local.
        app = application.asgi_without_page
        warnings = access.log
        warnings.warn(_ONLY_METRICS, _page_needs(access))
        if not configuration["hosts"]:
            # Turn off the check of the Host header, because a container may be reached under any
            # host name.
            access.hosts = None
    guard = Guard(access, probes=("/healthz", "/readyz"))
    server = HttpServer(lambda one: guard.refusal(one) or answer_with(app, one), LimitedProtocol)
    async with asyncio.TaskGroup() as group:
        group.create_task(state.watcher.run())
        group.create_task(server.serve_at(listener, access))
        async for _ in commands:
            # The dashboard has no commands, but reading them answers the launcher's health checks.
            pass
