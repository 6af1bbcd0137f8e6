"""The lanes of a worker with ``--concurrency``: each runs one request at a time.

The process stays the worker of its pool. It is chosen, excluded, ejected and counted like any other
worker, and is idle for as long as it has a free lane. It holds no request itself. Each attempt runs
in a lane, which is a ``Worker`` too, with its own id, state and timers.
"""

from math import inf
from typing import Generic, TypeVar

Lane = TypeVar("Lane")
"""Always ``Worker``, whose module imports this one."""


class Lanes(Generic[Lane]):
    """The lanes of one worker process, and whether it may get a further request."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.running: dict[Lane, None] = {}
        """The lanes that hold a request, oldest first. Used as an ordered set."""
        self.free: list[Lane] = []
        """The lanes that were used before. A new one is made only if none of these is left."""
        self.is_reserved = False
        """True while the process takes only suspects."""
        self.is_closing = False
        """True if the process takes no further request, and ends after those that it has."""
        self.is_stuck = False
        """True if it takes no further request until a cancelled lane replies."""
        self.streams_end_at = inf
        """When its streams are ended, because the process is to stop. They may be endless, and old
        processes would pile up."""
        self.is_blocked = False
        """True while its event loop does not answer."""
        self.answered_at = self.was_blocked_at = -inf
        """When it last gave a valid reply, and when a block of its event loop was last noticed."""
        self.blocker: Lane | None = None
        """The lane whose request blocks the loop, if the worker could tell."""
        self.kept: Lane | None = None
        """A cancelled lane that stays taken although the worker has replied in it. The process is
        then killed like one that ignores a cancellation (``health/worker_ejection.py``)."""

    def limit_streams(self, ends_at: float) -> None:
        self.streams_end_at = min(self.streams_end_at, ends_at)

    @property
    def has_room(self) -> bool:
        return len(self.running) < self.limit and not self.is_reserved

    @property
    def is_withdrawn(self) -> bool:
        return self.is_blocked or self.is_closing or self.is_stuck
