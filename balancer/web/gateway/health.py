"""Answer health probes on the gateway's own port, without a worker."""

import asyncio
from collections.abc import Awaitable
from time import monotonic

from starlette.responses import PlainTextResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from balancer.control.queries import NotRunning, ask
from balancer.control.readiness import why_not_ready
from balancer.web.gateway.cluster_paths import ClusterPaths

SHORT_PATHS = ("/healthz", "/readyz")
RESERVED_PATHS = tuple(f"/.well-known/failover-cluster{path}" for path in SHORT_PATHS)
"""No application has these (RFC 8615)."""
STATUS_AGE_MAX_S = 0.25
"""Probes need no token, so many of them must not keep the launcher busy."""


def is_probe(scope: Scope, probe_paths: tuple[str, ...]) -> bool:
    return scope["path"] in probe_paths and scope["method"] in ("GET", "HEAD")


class Health:
    """Tells whether the gateway lives, and whether the cluster can answer requests."""

    def __init__(self, cluster_name: str, paths: ClusterPaths) -> None:
        self._cluster_name = cluster_name
        self._paths = paths
        self._trouble: asyncio.Future[str] | None = None
        self._asked_at = 0.0

    def before(self, app: ASGIApp, probe_paths: tuple[str, ...]) -> ASGIApp:
        """Return an ASGI application that answers probes at these paths, and passes on the rest."""

        def answer_probes(scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
            return (self._answer if is_probe(scope, probe_paths) else app)(scope, receive, send)

        return answer_probes

    async def _answer(self, scope: Scope, receive: Receive, send: Send) -> None:
        await (await self.response(scope["path"]))(scope, receive, send)

    async def response(self, path: str) -> Response:
        """Return the response to a probe."""
        trouble = await self._why_not_ready() if path.endswith("/readyz") else ""
        headers = {"Cache-Control": "no-store", "Connection": "close"}
        return PlainTextResponse(f"{trouble or 'ok'}\n", 503 if trouble else 200, headers)

    async def _why_not_ready(self) -> str:
        if self._paths.is_draining:
            return "the cluster is stopping"
        is_old = monotonic() > self._asked_at + STATUS_AGE_MAX_S
        if self._trouble is None or (is_old and self._trouble.done()):
            self._asked_at = monotonic()
            self._trouble = asyncio.ensure_future(asyncio.to_thread(self._ask_launcher))
        return await asyncio.shield(self._trouble)

    def _ask_launcher(self) -> str:
        try:
            return why_not_ready(ask(self._cluster_name, "status"))
        except NotRunning:
            return "the cluster does not answer"
