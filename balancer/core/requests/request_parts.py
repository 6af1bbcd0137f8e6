"""The four parts of a ``Request``: its placement, waits, runs and history."""

from dataclasses import dataclass
from typing import NamedTuple

from balancer.core.events import FailedAttempt, WorkerId
from balancer.core.pools.pool import Pool, Worker
from balancer.core.pools.session_affinity import Affinity
from balancer.core.timers import Timer

RUNS_MAX = 2
"""How many workers may be busy with one request at the same time, overdue ones included."""
_NONE: frozenset[str] = frozenset()


class Placement:
    """Which workers may get a request. Each failed attempt can narrow this."""

    __slots__ = (
        "affinity",
        "excluded",
        "excluded_pools",
        "is_final",
        "lost_hosts",
        "must_run_alone",
        "pools",
    )

    def __init__(
        self, pools: tuple[Pool, ...], affinity: Affinity | None, must_run_alone: bool
    ) -> None:
        self.pools = pools
        """The pools that serve its route, in the order in which to ask them."""
        self.affinity = affinity
        """Set if the request has a session key, and so prefers a worker."""
        self.must_run_alone = must_run_alone
        """True if the request must not share a batch: it is marked ``once`` or ``exclusive``, it
        begins a stream, or its next failure must certainly be its own."""
        self.excluded = _NONE
        """Slots that would only fail or decline again."""
        self.excluded_pools = _NONE
        self.lost_hosts = _NONE
        """Where workers were lost with the request. The others there may be gone, too."""
        self.is_final = False
        """True if no other worker may get the request: it is marked ``once`` and may have run, or
        it is exclusive and may still run."""

    def may_go_to(self, worker: Worker) -> bool:
        """Return True if this worker may take the request from the queue: it has not failed or
        declined it, and the request does not wait for its session's worker."""
        is_allowed = self.affinity is None or self.affinity.allows(worker.slot)
        return is_allowed and worker.slot not in self.excluded


class Waits(NamedTuple):
    """What a request waits for between attempts, and the timers that end these waits."""

    queue_timer: Timer | None = None
    """Ends the wait for a first worker, after ``queue_timeout_s``."""
    grace_timer: Timer | None = None
    """Ends the wait for a dead worker to come back, or the delay after a ``Retry``."""


NO_WAITS = Waits()
"""Most requests wait for nothing but their turn, so they share this."""


class RunningAttempt(NamedTuple):
    """The worker and start time of an attempt, for a request that two workers run at once."""

    worker: WorkerId
    started_at: float


class Runs:
    """A request's attempts, and which workers have it now: several after a hedge or a timeout."""

    __slots__ = (
        "attempts",
        "limit",
        "other_attempt",
        "overdue",
        "started_at",
        "was_shared",
        "worker",
    )

    def __init__(self) -> None:
        self.attempts = 0
        """How many have begun."""
        self.worker: WorkerId | None = None
        """The worker of the current attempt."""
        self.started_at = 0.0
        """When the current or latest attempt began; 0.0 before the first."""
        self.was_shared = False
        """True if another request of its batch or its process may be why that attempt failed."""
        self.other_attempt: RunningAttempt | None = None
        """The other one of two attempts at the same time, if the request was hedged."""
        self.overdue: tuple[WorkerId, ...] = ()
        """Workers that may still answer, although their attempts have timed out."""
        self.limit = RUNS_MAX
        """How many workers may be busy with the request at once. Another one is asked only when one
        of them has ended."""

    @property
    def has_running_attempt(self) -> bool:
        """Return True if a worker has an attempt of the request that has not timed out."""
        return self.worker is not None

    def is_tried_by(self, worker_id: WorkerId) -> bool:
        """Return True if this worker has an attempt of the request that has not timed out."""
        return worker_id == self.worker or (
            self.other_attempt is not None and worker_id == self.other_attempt.worker
        )

    def select_attempt(self, worker_id: WorkerId) -> None:
        """If two workers run the request at once, make this worker's attempt the current one."""
        if (
            self.other_attempt is not None
            and self.other_attempt.worker == worker_id
            and self.worker is not None
        ):
            other = RunningAttempt(self.worker, self.started_at)
            self.end_current()
            self.other_attempt = other

    def end_current(self) -> None:
        """End the current attempt. One that runs beside it becomes the current one."""
        self.worker = None
        if self.other_attempt is not None:
            self.worker = self.other_attempt.worker
            self.started_at = self.other_attempt.started_at
            self.other_attempt = None


class Done(NamedTuple):
    """Records which worker ran a request, and when, if its handler never returns a value."""

    worker: WorkerId
    started_at: float


class Overrun(NamedTuple):
    """An attempt that took longer than the function's ``@task(try_timeout=…)`` allows."""

    slot: str
    task_timeout_s: float

    def explain(self) -> str:
        return (
            f"it took {self.slot} longer than @task(try_timeout={self.task_timeout_s:g}): "
            "raise that limit, or see in the log where the function was"
        )


@dataclass(frozen=True, slots=True)
class History:
    """The attempts of a request that brought no answer. ``failed_attempts.py`` has the rules."""

    tried: tuple[FailedAttempt, ...] = ()
    """The client gets this list."""
    may_have_run: bool = False
    overrun: Overrun | None = None
    """The latest attempt that the limit of a task has ended. Its process ends with it, so the
    request then has the same retries as after a death."""
    over_memory: str = ""
    """The latest slot whose worker was killed for its memory while it had the request."""
    done: Done | None = None
    """Set if the work is done by a handler that returns nothing. The answer is nil, unless a
    handler that is asked later returns a value."""
    returned_nothing: tuple[str, ...] = ()
    """The slots that returned None, though their handlers return values for others."""


NO_FAILURES = History()
"""Most requests never fail, so they share this history."""
