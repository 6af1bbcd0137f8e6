"""The state machine of a request, and the record that holds its state.

A request is open from the moment that the core accepts it. An open request is in one of two phases,
and it ends in exactly one of three::

                            FORWARDED
    accepted --> QUEUED ----------------> RUNNING ---+  FORWARDED, to a second
                   |    <----------------   | ^      |  worker as well (a hedge)
                   |      ATTEMPT_FAILED    | +------+
                   +-----------+------------+
                               |
             +-----------------+-----------------+
    ANSWERED |         REFUSED |     CLIENT_GONE |
             v                 v                 v
          ANSWERED          REFUSED           DROPPED

RUNNING means that a worker has the request, and that this attempt has not timed out. A hedged
request stays RUNNING until both attempts have failed.

QUEUED means that the request has no such attempt. It waits for a busy worker, for the replacement
of a dead worker, or for the delay after a handler's ``Retry``. Normally it goes to an idle worker
at once, except to a worker that it avoids after a failed attempt. But it may also wait for a batch
to fill, for the worker that its session key prefers, or for the end of a run that is being killed.
Or it may be held back because it may kill or hang workers.

The steps, and the files that take them:

- FORWARDED: ``scheduling/attempts.py`` sends the request to a worker.
- ATTEMPT_FAILED: the worker declined, sent an invalid reply, asked for a retry, timed out or died.
  ``outcomes/failover.py`` then schedules the request again. A failover is nothing more
  than this step and the next FORWARDED. ``failed_attempts.py`` records which workers to avoid.
- ANSWERED, REFUSED, CLIENT_GONE: ``requests.py`` ends the request with a worker's reply, with an
  error such as a 503 or a 504, or without a reply because its client has left or cancelled it.

Each worker has a state machine of its own (``pools/worker_states.py``). Usually the two move
together: an attempt makes the request RUNNING and the worker BUSY, and the answer makes the request
ANSWERED and the worker IDLE. They differ in two cases, because a worker cannot be interrupted:

- An attempt times out in a worker that cannot be killed. The request returns to QUEUED and goes on,
  but the worker is OVERDUE and still runs it. If that worker answers first, its answer counts. So
  even QUEUED can lead to ANSWERED.
- A request ends while a worker runs it, as at its deadline. The worker gets no other request until
  it replies, and that reply is dropped.

Only ``Request.move`` changes the phase, by a row of TRANSITIONS. A missing row is a bug in this
project, and raises KeyError.
"""

from collections.abc import Callable
from enum import StrEnum
from math import inf

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import RequestId, StreamId, WorkerId
from balancer.router.core.events import RequestArrived
from balancer.router.core.pools.pool import Pool
from balancer.router.core.pools.session_affinity import Affinity
from balancer.router.core.requests.request_parts import NO_FAILURES, NO_WAITS, Placement, Runs
from balancer.router.core.requests.suspicion import NO_SUSPICION
from balancer.router.core.requests.wait_log import WaitCause, WaitLog


class Phase(StrEnum):
    """The state of a request."""

    QUEUED = "queued"
    RUNNING = "trying"
    ANSWERED = "answered"
    REFUSED = "refused"
    DROPPED = "dropped"


class Step(StrEnum):
    """What moves a request from one phase to the next."""

    FORWARDED = "forwarded"
    ATTEMPT_FAILED = "try failed"
    ANSWERED = "answered"
    REFUSED = "refused"
    CLIENT_GONE = "client gone"


TRANSITIONS: dict[tuple[Phase, Step], Phase] = {
    (Phase.QUEUED, Step.FORWARDED): Phase.RUNNING,
    (Phase.QUEUED, Step.ANSWERED): Phase.ANSWERED,  # by the late reply of an earlier attempt
    (Phase.QUEUED, Step.REFUSED): Phase.REFUSED,
    (Phase.QUEUED, Step.CLIENT_GONE): Phase.DROPPED,
    (Phase.RUNNING, Step.FORWARDED): Phase.RUNNING,  # a hedge: a second worker gets the request
    (Phase.RUNNING, Step.ATTEMPT_FAILED): Phase.QUEUED,
    (Phase.RUNNING, Step.ANSWERED): Phase.ANSWERED,
    (Phase.RUNNING, Step.REFUSED): Phase.REFUSED,
    (Phase.RUNNING, Step.CLIENT_GONE): Phase.DROPPED,
}


class Request:
    """A client's request, and what has happened to it so far. Its parts are defined in
    ``request_parts.py`` and ``suspicion.py``."""

    def __init__(
        self,
        arrival: RequestArrived,
        now: float,
        deadline: float,
        pools: tuple[Pool, ...] = (),
        affinity: Affinity | None = None,
    ) -> None:
        self.id: RequestId = arrival.request
        self.phase = Phase.QUEUED
        self.arrival = arrival
        """The event that brought the request. It says who sent the request, and with which
        options."""
        self.arrived_at = now
        self.timeout_s = deadline - now
        """The total time that the request may take, for all its waits and attempts together."""
        self.failover_s = 0.0
        """The time that is added to the timeout at the first attempt (``Limits.wait_s``)."""
        self.deadline = inf if arrival.is_item else deadline
        """The instant at which the request's time is over. It is infinite for an item while it
        waits for a worker (``scheduling/item_clock.py``)."""
        self.stream: StreamId | None = None
        """The client's id for the streamed result that this request begins or continues, if any."""
        self.placement = Placement(pools, affinity, arrival.once or arrival.exclusive)
        """Which pools and workers may get the request."""
        self.waits = NO_WAITS
        """The timers that limit the request's wait while it is QUEUED."""
        self.wait_log: WaitLog = ()
        """What the request has waited for, and when. It is kept for the error text."""
        self.runs = Runs()
        """How many attempts the request has had, and which workers run it now."""
        self.history = NO_FAILURES
        """What went wrong in the request's earlier attempts."""
        self.suspicion = NO_SUSPICION
        """The evidence that the request kills or hangs workers."""
        self.on_change: Callable[[Request], None] | None = None
        """Called when the request changes its phase, or may go to other workers. Only a request
        that has been a suspect has such a function (``scheduling/suspects.py``)."""

    def move(self, step: Step) -> None:
        """Change the phase as TRANSITIONS says."""
        self.phase = TRANSITIONS[self.phase, step]
        if self.on_change is not None:
            self.on_change(self)

    def add_failover_time(self) -> None:
        """Extend the timeout to the cluster's whole deadline, because the first attempt begins."""
        self.timeout_s += self.failover_s
        self.deadline += self.failover_s
        self.failover_s = 0.0

    def begin_attempt(self, worker_id: WorkerId, now: float, was_shared: bool) -> int:
        """Record that the request was sent to this worker, and return the number of the attempt.
        ``was_shared`` means that the request is part of a batch."""
        self.move(Step.FORWARDED)
        if self.wait_log:
            self.wait_log += ((now, None),)
        runs = self.runs
        runs.worker = worker_id
        runs.workers += (worker_id,)
        runs.started_at = now
        runs.was_shared = was_shared
        runs.attempts += 1
        return runs.attempts

    def record_wait(self, cause: WaitCause | None, now: float) -> None:
        """Record why the request waits from now on. None means that a worker still runs it."""
        if not self.wait_log or cause is not self.wait_log[-1][1]:
            self.wait_log += ((now, cause),)

    @property
    def wait_cause(self) -> WaitCause | None:
        """Return why the request waits now, or None if it does not."""
        return self.wait_log[-1][1] if self.wait_log else None

    # --- how long a request can wait for its next attempt -----------------------------------------

    @property
    def awaits_clock(self) -> bool:
        """Return True if the request is an item, such as a job of ``map``, that is waiting and will
        get its full timeout when its next attempt begins (``scheduling/item_clock.py``)."""
        return (
            self.arrival.is_item and self.phase is Phase.QUEUED and not self.history.keeps_deadline
        )

    def is_too_late_to_try(self, now: float, limits: Limits) -> bool:
        """Return True if the deadline is too near to start an attempt."""
        return self.deadline - now < limits.try_start_min_s

    def wait_ends_at(self, since: float, wait_s: float) -> float:
        """Return when an optional wait ends, such as for a batch or a preferred worker. The wait
        takes at most half of the time until the deadline or queue timeout."""
        ends_at = self.deadline
        if self.waits.queue_timer is not None:
            ends_at = min(ends_at, self.waits.queue_timer.when)
        return since + min(wait_s, (ends_at - since) / 2)
