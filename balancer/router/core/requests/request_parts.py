"""Four parts of a ``Request``: its placement, waits, runs and history.

A request marked ``once`` must never run twice, and an *exclusive* request must never run on two
workers at the same time.
"""

from dataclasses import dataclass
from typing import NamedTuple

from balancer.protocol.vocabulary import FailedAttempt, Reason, UnfinishedAttempt, WorkerId
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.session_affinity import Affinity
from balancer.router.core.timers import Timer

_NONE: frozenset[str] = frozenset()


class Placement:
    """Which workers may get a request. Each failed attempt can narrow this."""

    def __init__(
        self, pools: tuple[Pool, ...], affinity: Affinity | None, must_run_alone: bool
    ) -> None:
        self.pools = pools
        """The pools that serve the request's route, in the order in which to ask them. It is empty
        if no pool serves the route, and for a request for the next chunk of a stream, which only
        the stream's worker can answer."""
        self.affinity = affinity
        """The request's session key and its wait for the usual worker of that key, or None if the
        request has no key."""
        self.must_run_alone = must_run_alone
        """True if the request must not share a batch. This applies if it is marked ``once`` or
        ``exclusive``, or begins a stream. It also applies after the request may have run in a
        failed attempt, so that no other request can be the cause if it fails again."""
        self.excluded = _NONE
        """The slots that the request avoids, because their workers would only fail or decline it
        again, or are ``unfit``."""
        self.unfit = _NONE
        """The slots whose present workers lack the function that the request names."""
        self.excluded_pools = _NONE
        """The names of the pools that the request skips altogether."""
        self.lost_hosts = _NONE
        """The hosts on which a worker was lost while it had the request. The other workers on these
        hosts may be gone, too, so they are asked last."""
        self.is_drained = False
        """True for an item that gets no further attempt, because the cluster is about to stop."""
        self.is_final = False
        """True if no other worker may get the request: it is marked ``once`` and may have run, or
        it is exclusive and may still run."""

    def set_unfit(self, slots: list[str]) -> None:
        """Avoid these slots in place of those that were unfit before."""
        if slots or self.unfit:
            before, self.unfit = self.unfit, frozenset(slots)
            self.excluded = (self.excluded - before) | self.unfit
            if self.affinity is not None:
                self.affinity.unfit = self.unfit

    def pools_left(self) -> list[Pool]:
        return [pool for pool in self.pools if pool.name not in self.excluded_pools]

    def may_go_to(self, worker: Worker) -> bool:
        """Return True if this worker may take the request from the queue: the request does not
        avoid the worker's slot, and is not waiting for another worker because of its session
        key."""
        is_allowed = self.affinity is None or self.affinity.allows(worker.slot)
        return is_allowed and worker.slot not in self.excluded


class Waits(NamedTuple):
    """The timers that end a request's waits before and between its attempts."""

    queue_timer: Timer | None = None
    """The timer that ends the wait for the first attempt, after ``queue_timeout_s``."""
    grace_timer: Timer | None = None
    """The timer that ends the wait for a dead worker to come back, or the delay after a handler has
    raised ``Retry``."""


NO_WAITS = Waits()
"""The waits of a request without such timers. Most requests have none, and share this object."""


class RunningAttempt(NamedTuple):
    """The worker and start time of an attempt, for a request that two workers run at once."""

    worker: WorkerId
    started_at: float


class Runs:
    """Counts a request's attempts, and records which workers run the request now. There are two
    after a hedge."""

    def __init__(self) -> None:
        self.attempts = 0
        """How many attempts have begun."""
        self.worker: WorkerId | None = None
        """The worker or lane of the current attempt. None if no attempt is running."""
        self.workers: tuple[WorkerId, ...] = ()
        """The workers or lanes of all attempts so far."""
        self.started_at = 0.0
        """When the current or latest attempt began; 0.0 before the first."""
        self.was_shared = False
        """True if the latest attempt shared a batch or a process with other requests, so that one
        of them may have caused its failure. The request is then not blamed."""
        self.other_attempt: RunningAttempt | None = None
        """While a hedged request has two running attempts: the attempt that ``worker`` and
        ``started_at`` do not describe. Otherwise None."""
        self.refusal: Reason | None = None
        """Why the request gets no further attempt, as decided when its latest attempt failed."""

    @property
    def has_running_attempt(self) -> bool:
        """Return True if a worker has an attempt of the request that has not timed out."""
        return self.worker is not None

    def at_work(self) -> list[WorkerId]:
        """Return the workers of the attempts that have not failed."""
        return [one for one in dict.fromkeys(self.workers) if self.is_tried_by(one)]

    def is_tried_by(self, worker_id: WorkerId) -> bool:
        """Return True if this worker has an attempt of the request that has not timed out."""
        return worker_id == self.worker or (
            self.other_attempt is not None and worker_id == self.other_attempt.worker
        )

    def number_of(self, worker_id: WorkerId) -> int:
        """Return the number of this worker's latest attempt, counted from 1."""
        return self.attempts - self.workers[::-1].index(worker_id)

    def unfinished(self, but: WorkerId | None = None) -> tuple[UnfinishedAttempt, ...]:
        """Return the running attempts that have not timed out, without that of ``but``."""
        running = [(self.worker, self.started_at), self.other_attempt or (None, 0.0)]
        return tuple(
            [
                UnfinishedAttempt(worker, self.number_of(worker), started_at)
                for worker, started_at in running
                if worker is not None and worker != but
            ]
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
        """End the current attempt. If the request was hedged, its other attempt becomes the current
        attempt."""
        self.worker = None
        if self.other_attempt is not None:
            self.worker = self.other_attempt.worker
            self.started_at = self.other_attempt.started_at
            self.other_attempt = None


class Done(NamedTuple):
    """Records that a request's work is done although its result is empty: the request has a name,
    or its handler never returns a value."""

    worker: WorkerId
    started_at: float
    values: tuple[bytes, ...]
    """The result of each pool that has done the work, as in ``WorkerReply.value``."""


class Overrun(NamedTuple):
    """The attempts that took longer than their function's ``@task(try_timeout=…)`` allows."""

    slots: tuple[str, ...]
    task_timeout_s: float
    """The limit of the latest of these attempts."""


@dataclass(frozen=True, slots=True)
class History:
    """The attempts of a request that brought no answer. ``failed_attempts.py`` has the rules."""

    tried: tuple[FailedAttempt, ...] = ()
    """The failed attempts, in order. The client gets the latest TRIED_MAX with its answer or
    error. Before these, the list has only each slot's first ``Retry``."""
    unlisted_retries: int = 0
    """How many attempts that ended with ``Retry`` are missing from ``tried``."""
    may_have_run: bool = False
    """True if a handler may have done some or all of the request's work in one of these
    attempts."""
    overrun: Overrun | None = None
    """The attempts that have exceeded their function's ``@task(try_timeout=…)``. The worker is
    killed at that limit, so the request is then retried as after a death, and not as after a
    timeout."""
    used_retries: int | None = None
    """The ``@task(retries=…)`` that the request has used up, or None. It is kept for the error
    text."""
    over_memory: str = ""
    """The slot whose worker was most recently killed for exceeding its memory limit while it had
    the request, or an empty string. It is kept for the error text."""
    done: Done | None = None
    """Set if the request's work is done, with an empty result. The client then gets that result,
    unless a handler that is asked later returns a value."""
    returned_nothing: tuple[str, ...] = ()
    """The slots whose handlers have run this request and returned None, although they return values
    for other requests."""
    declined_late: tuple[str, ...] = ()
    """The slots whose workers have sent an empty reply after their attempts had timed out. It is
    kept for the error text, because ``tried`` lists these attempts as timeouts."""
    invalid_reply: tuple[str, str] = ("", "")
    """The slot whose worker has most recently sent an invalid reply, and what was wrong with it."""
    not_received: tuple[str, str] = ("", "")
    """The latest slot whose worker could not receive the request, and the text that says why."""
    lost_hosts: tuple[tuple[str, float], ...] = ()
    """For an item: each host that stopped responding while it ran the item, and when the loss was
    recorded."""
    keeps_deadline: bool = False
    """True for an item whose deadline is now fixed. Until then, an item gets its full timeout again
    after a failure that was not its fault (``scheduling/item_clock.py``)."""


NO_FAILURES = History()
"""Most requests never fail, so they share this history."""
