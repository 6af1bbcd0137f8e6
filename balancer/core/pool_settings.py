"""The settings of a pool that decide where requests go: routes, weight, policy and others."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from balancer.core.default_limits import Limits

NO_ROUTE = ""
"""The pattern of a pool that also gets the requests without a route."""


class Policy(StrEnum):
    """The rule by which a pool chooses among its idle workers."""

    RECENT = "recent"
    """The one that has become idle last: its memory is in the caches."""
    ROUND_ROBIN = "round_robin"
    """The one that has been idle for the longest time, so all take turns."""
    FASTEST = "fastest"
    """The one with the shortest average time for a request."""


@dataclass(frozen=True, slots=True)
class WorkerRange:
    """The settings of a pool that has as many workers as it needs. Its slots are the upper
    bound."""

    least: int
    concurrency: int = 1
    """How many requests a new worker will take at once. The pool may have no worker to tell."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PoolSettings:
    """The settings that decide which requests a pool gets, and which worker it asks first."""

    routes: tuple[str, ...] = ()
    """The patterns of the routes that the pool serves. Empty: requests without a route."""
    handler_name: str | None = None
    """While no pool has patterns, a request whose route is another pool's ``handler_name`` skips
    this pool. None: no request skips it."""
    weight: int | None = None
    """The pool's share of the requests that other pools with a weight could serve, too. None: the
    pool is asked in its place."""
    policy: Policy = Policy.RECENT
    overflow: str | None = None
    """The pool whose idle workers take requests while all workers of this one are busy."""
    on_empty_next_pool: bool | None = None
    """Whether an empty reply excludes the whole pool. None: as ``Limits`` says."""
    range: WorkerRange | None = None
    """None if the number of workers is fixed."""
    stops_first: bool = False
    """True if no process starts beside a slow one."""
    own_limits: tuple[tuple[str, Any], ...] = ()
    """The fields of ``Limits`` that have another value in this pool, with that value."""

    def is_left_after_empty(self, limits: Limits) -> bool:
        """Return True if a request that one worker declines skips the rest of this pool."""
        own = self.on_empty_next_pool
        return limits.on_empty_next_pool if own is None else own


NO_SETTINGS: Mapping[str, PoolSettings] = {}
"""For pools that all have the defaults."""
