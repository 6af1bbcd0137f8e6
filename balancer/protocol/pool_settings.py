"""The settings of a pool that decide where requests go: routes, weight, policy and others.

A pool lists the routes that it serves as *patterns*, each of which is a whole route or has one
``*`` for any text.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

NO_ROUTE = ""
"""The route pattern with which a pool also serves the requests that name no route."""
APP_ROUTE = "\0app"
"""The route of each HTTP request for a web application. Users never see it."""


def name_in(handler: str) -> str:
    """Return the name of the function or class in a handler such as ``shop.jobs:resize``."""
    return handler.rpartition(":")[2].rpartition(".")[2]


def closeness(patterns: Sequence[str], route: str | None) -> int:
    """Return a score for how well a pool's route patterns match a route; 0 if none does."""
    if route is None:
        return int(not patterns or NO_ROUTE in patterns)
    if not patterns:
        return 0
    return max([_closeness(pattern, route) for pattern in patterns])


def _closeness(pattern: str, route: str) -> int:
    start, star, end = pattern.partition("*")
    if not star:
        return len(pattern) + 2 if pattern == route else 0
    has_room = len(route) >= len(start) + len(end)
    is_match = has_room and route.startswith(start) and route.endswith(end)
    return len(start) + 1 if is_match else 0


class Policy(StrEnum):
    """The rule by which a pool chooses among its idle workers."""

    RECENT = "recent"
    """Ask the worker that has become idle last, because its memory is still in the CPU's caches."""
    ROUND_ROBIN = "round_robin"
    """Ask the worker that has been idle for the longest time, so that all workers take turns."""
    FASTEST = "fastest"
    """Ask the worker with the shortest average time for a request."""


@dataclass(frozen=True, slots=True)
class WorkerRange:
    """The settings of a pool that starts and stops workers as the load requires. The upper bound is
    not stored here: it is the number of the pool's slots, which are its places for workers."""

    least: int
    """The lower bound: the pool keeps this many workers even if they are idle."""
    concurrency: int = 1
    """How many requests a new worker will take at once. A ready worker reports this number itself,
    but a pool may have to decide how many workers to start while it has none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PoolSettings:
    """The settings that decide which requests a pool gets, and which worker it asks first."""

    is_behind_app: bool = False
    """True if the cluster runs a web application (``--app``), and this pool is not the
    application's pool, but serves functions that the application or other clients call."""
    routes: tuple[str, ...] = ()
    """The patterns of the routes that the pool serves. A pool without patterns serves the requests
    that name no route."""
    handler_name: str | None = None
    """The name of the pool's handler, by which a request can select a pool without ``routes``."""
    function_names: tuple[str, ...] = ()
    """The names that select the pool only because its newest worker has such functions."""
    header: bool = True
    """True if even workers of the user's own get each request's header, with its route."""
    weight: int | None = None
    """The pool's share of the requests that several pools with weights could serve. A pool without
    a weight gets no share, and is asked according to its position in the order of the pools."""
    policy: Policy = Policy.RECENT
    overflow: str | None = None
    """The name of the fallback pool, whose idle workers take this pool's requests while all workers
    of this pool are busy."""
    range: WorkerRange | None = None
    """The settings for starting and stopping workers on demand, or None if the number of workers is
    fixed."""
    stops_first: bool = False
    """True if a worker's process must have ended before its replacement starts. No new process then
    starts while a slow worker finishes its request."""
    restarts: bool = True
    """False if the launcher starts no new process after a worker's death."""
    own_limits: tuple[tuple[str, Any], ...] = ()
    """The limits in which this pool differs from the cluster, as pairs of a field name of
    ``Limits`` and its value."""
    fix_for_long_jobs: str = "set try_timeout above your longest job"
    """The advice that is appended to the error message when a request times out in this pool."""


NO_SETTINGS: Mapping[str, PoolSettings] = {}
"""The settings by pool name for a cluster in which every pool has the defaults."""
