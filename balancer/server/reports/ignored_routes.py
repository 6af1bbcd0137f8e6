"""Tell the log that a cluster without routes has ignored the route of a request."""

from collections.abc import Mapping

from balancer.core.pool_settings import PoolSettings
from balancer.core.pools.routes import NAMED_MAX
from balancer.server.reports.log_messages import LogMessage


class IgnoredRoutes:
    """Makes one message, about the first such route, because clients can send any number."""

    def __init__(self) -> None:
        self.is_watching = False
        """True while no pool has routes, until the message is made."""
        self._has_reported = False
        self._expected: set[str | None] = set()

    def configure(self, pools: Mapping[str, PoolSettings]) -> None:
        """Apply the settings of the pools, which are given by name."""
        has_routes = any(pool.routes for pool in pools.values())
        self.is_watching = not has_routes and not self._has_reported
        self._expected = {pool.handler_name for pool in pools.values()}
        if len(pools) == 1:  # its name is an HTTP path, which the gateway sends as a route
            self._expected.update(pools)

    def messages(self, route: str | None) -> list[LogMessage]:
        """Return the message if the route of an answered request is the first to be ignored."""
        if not route or not self.is_watching or route in self._expected:
            return []
        self._has_reported, self.is_watching = True, False
        text = (
            f"the route {route[:NAMED_MAX]!r} is ignored: no pool has routes, and no handler "
            "without a weight has this name; other ignored routes are not logged"
        )
        return [LogMessage("warning", text, {"event": "route_ignored"})]
