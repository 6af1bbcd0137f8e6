"""The lanes of a worker with ``--concurrency``: each runs one request at a time.

The pool sees only the process, as one worker. The process is chosen, avoided, paused and counted
like any other worker, and normally counts as idle for as long as it has a free lane. But no request
is assigned to the process itself. Each attempt runs in a lane, which has a ``Worker`` record of its
own, with its own id, state and timers.
"""

from math import inf


class Lanes[Lane]:
    """The lanes of one worker process, and whether it may get a further request.

    ``Lane`` is always ``Worker``. That class cannot be imported here, because its module imports
    this module.
    """

    def __init__(self, limit: int) -> None:
        self.limit = limit
        """How many requests the process takes at once."""
        self.running: dict[Lane, None] = {}
        """The lanes that are occupied by a request, oldest first. The dict is used as an ordered
        set."""
        self.free: list[Lane] = []
        """The lanes that were created earlier and are free now. A new lane is created only if this
        list is empty."""
        self.is_reserved = False
        """True while the process gets no ordinary requests, so that a request that may kill
        processes can run in it alone (``scheduling/own_process.py``)."""
        self.is_closing = False
        """True if the process takes no further request, and will exit when its running requests are
        done."""
        self.is_stuck = False
        """True if a lane has ignored the cancellation of its request, and the process therefore
        gets no further request until a cancelled lane replies."""
        self.streams_end_at = inf
        """If the process is shutting down, the instant from which its streamed results are cut off.
        Otherwise infinity. A stream may be endless, so without this limit old processes would pile
        up."""
        self.is_blocked = False
        """True while the event loop of the process is blocked."""
        self.is_silent = False
        """True while nothing arrives from the process, not even the answer to a heartbeat."""
        self.answered_at = -inf
        """When the process last gave a valid reply."""
        self.blocker: Lane | None = None
        """The lane whose request blocks the loop, if the worker could tell."""
        self.kept: Lane | None = None
        """A cancelled lane that stays occupied on purpose, even after the worker has replied in it.
        The process then looks as if it ignored the cancellation, and is killed. This is how a
        remote process in which every request hangs gets replaced
        (``health/worker_ejection.py``)."""

    def limit_streams(self, ends_at: float) -> None:
        self.streams_end_at = min(self.streams_end_at, ends_at)

    @property
    def has_room(self) -> bool:
        return len(self.running) < self.limit and not self.is_reserved

    @property
    def is_withdrawn(self) -> bool:
        """Return True if the process gets no new requests even if it has a free lane."""
        return self.is_blocked or self.is_closing or self.is_stuck or self.is_silent

    def holds_up(self, lane: Lane) -> bool:
        """Return True if the event loop is blocked, and another lane may be the cause."""
        return self.is_blocked and len(self.running) > 1 and lane is not self.blocker
