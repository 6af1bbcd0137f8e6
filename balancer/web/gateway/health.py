"""Answer the health probes /healthz and /readyz on the gateway's own port. If the cluster serves a
web application, requests for these two paths go to the application first, and the gateway answers
only if the application returns 404."""

import asyncio
from time import monotonic

from balancer.protocol.control.queries import NotRunning, ask
from balancer.protocol.control.readiness import why_not_ready
from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.http_exchange import HttpExchange, Response, text_response

SHORT_PATHS = ("/healthz", "/readyz")
RESERVED_PATHS = tuple(f"/.well-known/failover-cluster{path}" for path in SHORT_PATHS)
"""Further paths of the two probes. They lie under /.well-known (RFC 8615), where a web application
is unlikely to have paths of its own, and the gateway always answers them itself."""
STATUS_AGE_MAX_S = 0.25
"""How long the gateway reuses the readiness status that it has fetched from the launcher. Probes
need no token, so without this cache anyone could keep the launcher busy by sending many probes."""


def is_probe(exchange: HttpExchange, probe_paths: tuple[str, ...]) -> bool:
    return exchange.path in probe_paths and exchange.method in ("GET", "HEAD")


class Health:
    """Answers the probes: /healthz says that the gateway is running, and /readyz whether the
    cluster can answer requests."""

    def __init__(self, cluster_name: str, paths: ClusterPaths) -> None:
        self._cluster_name = cluster_name
        self._paths = paths
        self._trouble: asyncio.Future[str] | None = None
        self._asked_at = 0.0

    async def response(self, path: str) -> Response:
        """Return the response to a probe."""
        trouble = await self._why_not_ready() if path.endswith("/readyz") else ""
        headers = {b"cache-control": b"no-store", b"connection": b"close"}
        return text_response(503 if trouble else 200, f"{trouble or 'ok'}\n", headers)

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
