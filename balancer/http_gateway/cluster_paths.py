"""Which paths exist, and which route a request to each has."""

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass

from balancer.control.channel import Message
from balancer.core.pool_settings import NO_ROUTE
from balancer.core.routes import closeness
from balancer.http_gateway.json_responses import Refusal


@dataclass(frozen=True)
class Pool:
    name: str
    handler: str | None
    routes: Sequence[str]
    is_ready: bool
    """False until the first worker has started. The routes may not be known before."""


class ClusterPaths:
    """The paths of a cluster, as they follow from its pools.

    Each route is a path, and ``/`` is a request without a route. If there is only one pool, and it
    has no routes, its name is a path, too.
    """

    def __init__(self, cluster: Message) -> None:
        self._has_changed = asyncio.Event()
        self.update(cluster)

    def update(self, cluster: Message) -> None:
        """Use this description by the launcher from now on."""
        self.pools = [Pool(**pool) for pool in cluster["pools"]]
        self.deadline_s: float = cluster["deadline_s"]
        self.deadline_max_s: float = cluster["deadline_max_s"]
        self.max_body_bytes: int = cluster["max_body_bytes"]
        self.queue_limit_bytes: int = cluster["queue_limit_bytes"]
        self._has_changed.set()
        self._has_changed = asyncio.Event()

    def all(self) -> dict[str, list[Pool]]:
        """Return every path with the pools that serve it. A path may have a ``*`` for any text."""
        paths: dict[str, list[Pool]] = {}
        for pool in self.pools:
            for route in pool.routes or (NO_ROUTE, *self._name_of_only_pool()):
                paths.setdefault(f"/{route}", []).append(pool)
        return paths

    async def route_of(self, path: str, timeout_s: float) -> str | None:
        """Return the route for a path, or None for a request without one. Raise Refusal if the path
        does not exist.

        While pools start, wait until it is known which routes they serve.
        """
        if not self.has(path):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    while not self.has(path) and not all(pool.is_ready for pool in self.pools):
                        await self._has_changed.wait()
            if not self.has(path):
                raise self.not_found(path)
        return path[1:] or None

    def has(self, path: str) -> bool:
        """Return True if a request to this path can be answered."""
        route = path[1:] or None
        return route in self._name_of_only_pool() or any(
            closeness(pool.routes, route) for pool in self.pools
        )

    def not_found(self, path: str) -> Refusal:
        """Return the error for a path that does not exist."""
        paths = [*self.all()]
        error = f"there is no {path}; this cluster has {', '.join(paths)}"
        if path.startswith(("/health", "/ready", "/live", "/metrics")):
            error += "; /healthz, /readyz and /metrics are at the address of --dashboard"
        return Refusal(404, error, "no_route", paths=paths)

    def _name_of_only_pool(self) -> list[str]:
        """Return the name of the pool if there is no other. While no pool has routes, the balancer
        ignores the route of a request."""
        return [pool.name for pool in self.pools if len(self.pools) == 1 and not pool.routes]
