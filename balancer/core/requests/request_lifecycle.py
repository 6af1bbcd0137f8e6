"""The state of one request: its phase, its attempts, and what they mean for the next one.

Every change of a request's phase is a row of TRANSITIONS. A missing row is a bug of this project.
"""

from enum import StrEnum
from typing import NamedTuple

from balancer.core.events import (
    ClientId,
    FailedTry,
    RequestArrived,
    RequestId,
    StreamId,
    Why,
    WorkerId,
)
from balancer.core.pools.pool import Pool
from balancer.core.pools.session_affinity import Affinity
from balancer.core.timers import Alarm


class Phase(StrEnum):
    QUEUED = "queued"
    TRYING = "trying"
    ANSWERED = "answered"
    REFUSED = "refused"
    DROPPED = "dropped"


class Step(StrEnum):
    FORWARDED = "forwarded"
    TRY_FAILED = "try failed"
    ANSWERED = "answered"
    REFUSED = "refused"
    CLIENT_GONE = "client gone"


TRANSITIONS: dict[tuple[Phase, Step], Phase] = {
    (Phase.QUEUED, Step.FORWARDED): Phase.TRYING,
    (Phase.QUEUED, Step.ANSWERED): Phase.ANSWERED,  # by the late reply of an earlier attempt
    (Phase.QUEUED, Step.REFUSED): Phase.REFUSED,
    (Phase.QUEUED, Step.CLIENT_GONE): Phase.DROPPED,
    (Phase.TRYING, Step.FORWARDED): Phase.TRYING,  # to a second worker, too
    (Phase.TRYING, Step.TRY_FAILED): Phase.QUEUED,
    (Phase.TRYING, Step.ANSWERED): Phase.ANSWERED,
    (Phase.TRYING, Step.REFUSED): Phase.REFUSED,
    (Phase.TRYING, Step.CLIENT_GONE): Phase.DROPPED,
}

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_QUEUED, _FORWARDED = Phase.QUEUED, Step.FORWARDED

MAY_HAVE_RUN = {Why.GARBLED, Why.TIMEOUT, Why.DIED}
STRIKES = {Why.TIMEOUT, Why.DIED}
"""Failures that the request itself may have caused."""
EXCLUDES_SLOT = {Why.EMPTY, Why.GARBLED, Why.TIMEOUT}
"""After these failures the slot would only fail again. After a death, its new process may not."""
SAFE_FOR_ONCE = {Why.UNDELIVERED, Why.EMPTY}
"""A request marked ``once`` is retried only after these failures."""
_NONE: frozenset[str] = frozenset()
RUNS_MAX = 2
"""How many workers may be busy with one request at the same time, overdue ones included."""


class Try(NamedTuple):
    """The worker and start time of an attempt, for a request that two workers run at once."""

    worker: WorkerId
    started_at: float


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


class Request:
    """A client's request, and what has happened to it so far."""

    stream: StreamId
    """The stream that the request begins or continues. Set only for those."""
    __slots__ = (
        "affinity",
        "arrived_at",
        "attempts",
        "beside",
        "client",
        "client_request_id",
        "deadline",
        "done",
        "excluded",
        "excluded_pools",
        "grace_alarm",
        "has_hung",
        "id",
        "is_deferred",
        "is_exclusive",
        "is_final",
        "killed_at",
        "lost_hosts",
        "may_have_run",
        "must_run_alone",
        "once",
        "overdue",
        "overrun",
        "own_try_timeout_s",
        "phase",
        "pools",
        "priority",
        "queue_alarm",
        "returned_nothing",
        "route",
        "runs_max",
        "sender",
        "size_bytes",
        "stream",
        "strikes",
        "tried",
        "tried_at",
        "try_timeout_s",
        "waits_last",
        "was_batched",
        "worker",
    )

    def __init__(
        self,
        arrived: RequestArrived,
        now: float,
        deadline: float,
        try_timeout_s: float,
        pools: tuple[Pool, ...] = (),
        affinity: Affinity | None = None,
    ) -> None:
        self.id: RequestId = arrived.request
        self.client: ClientId = arrived.client
        self.sender = arrived.sender
        self.client_request_id = arrived.id
        """The id that the client gave the request, if any."""
        self.size_bytes = arrived.size_bytes
        self.route = arrived.route
        self.pools = pools
        """The pools that serve its route, in the order in which to ask them."""
        self.once = arrived.once
        self.is_exclusive = arrived.exclusive
        """True if the request must not run beside itself. Its attempts end at its deadline."""
        self.priority = arrived.priority
        self.arrived_at = now
        self.deadline = deadline
        self.own_try_timeout_s: float | None = None
        self.try_timeout_s = try_timeout_s
        own_s = arrived.try_timeout_s
        if own_s and own_s != try_timeout_s:
            self.own_try_timeout_s = self.try_timeout_s = own_s
        self.phase = _QUEUED
        self.attempts = 0
        self.strikes = 0
        self.may_have_run = False
        self.must_run_alone = arrived.once or arrived.exclusive
        """True if the request must not share a batch: it is marked ``once`` or ``exclusive``, or
        its next failure must certainly be its own."""
        self.tried: tuple[FailedTry, ...] = ()
        self.excluded = _NONE
        """Slots that would only fail or decline again."""
        self.excluded_pools = _NONE
        self.lost_hosts = _NONE
        """Where workers were lost with the request. The others there may be gone, too."""
        self.worker: WorkerId | None = None
        """The worker of the current attempt."""
        self.tried_at: float
        """When that attempt began. Set by the first one, like ``was_batched``."""
        self.beside: Try | None = None
        """The other one of two attempts at the same time, if the request was hedged."""
        self.overdue: tuple[WorkerId, ...] = ()
        """Workers that may still answer, although their attempts have timed out."""
        self.overrun: Overrun | None = None
        """The latest attempt that the limit of a task has ended. Its process ends with it, so the
        request then has the same retries as after a death."""
        self.runs_max = RUNS_MAX
        """How many workers may be busy with the request at once. Another one is asked only when one
        of them has ended."""
        self.done: Done | None = None
        """Set if the work is done by a handler that returns nothing. The answer is nil, unless a
        handler that is asked later returns a value."""
        self.returned_nothing: tuple[str, ...] = ()
        """The slots that returned None, though their handlers return values for others."""
        self.was_batched: bool
        """True if the latest attempt was part of a batch, so that its failure has no known
        cause."""
        self.has_hung = False
        """True if an attempt has timed out at a worker that had no other request."""
        self.killed_at = 0.0
        """When a worker died that had no other request; 0.0 if none did."""
        self.is_final = False
        """True if no other worker may get the request: it is marked ``once`` and may have run, or
        it is exclusive and may still run."""
        self.is_deferred = False
        """True while this suspect lets other requests go first."""
        self.waits_last = False
        """Queued behind all other requests. When this ends, the request is again ahead of the
        untried ones of its priority, like any retry."""
        self.affinity = affinity
        """Set if the request has a key, and so prefers a worker."""
        self.queue_alarm: Alarm | None = None
        self.grace_alarm: Alarm | None = None

    @property
    def timeout_s(self) -> float:
        return self.deadline - self.arrived_at

    @property
    def is_suspect(self) -> bool:
        """Return True if the request may be the cause of its workers' failures. One timeout or two
        deaths are enough for that."""
        return self.strikes > 1 or self.has_hung

    def may_go_to(self, slot: str) -> bool:
        """Return True if the named worker may take this request: it has not failed or declined it,
        and the request's session key does not reserve it for another worker."""
        is_allowed = self.affinity is None or self.affinity.allows(slot)
        return is_allowed and slot not in self.excluded

    def move(self, signal: Step) -> None:
        self.phase = TRANSITIONS[self.phase, signal]

    def forwarded_to(self, worker: WorkerId, now: float, was_batched: bool) -> int:
        """Record that the request was sent to this worker. Return the number of the attempt."""
        self.phase = TRANSITIONS[self.phase, _FORWARDED]
        self.was_batched = was_batched
        self.tried_at = now
        self.worker = worker
        self.attempts += 1
        return self.attempts

    @property
    def may_be_hedged(self) -> bool:
        """Return True if this request may go to a second worker while the first still runs it. That
        is allowed one time, and not with ``once``, ``exclusive``, a session key, an open stream or
        a failed worker."""
        is_first = not self.overdue and all(one.why is not Why.HEDGED for one in self.tried)
        is_harmless = not (self.strikes or self.has_hung or self.once or self.is_exclusive)
        return is_first and is_harmless and self.affinity is None and len(self.pools) > 0

    def note_slow(self, worker: WorkerId, slow_s: float) -> None:
        """Record that this worker is slow with the request, so a second one gets it, too."""
        self.beside = Try(worker, self.tried_at)
        self.tried = (*self.tried, FailedTry(worker.slot, Why.HEDGED, slow_s))

    def is_tried_by(self, worker: WorkerId) -> bool:
        """Return True if the worker has an attempt of this request that has not timed out."""
        return worker == self.worker or (self.beside is not None and worker == self.beside.worker)

    def select_try(self, worker: WorkerId) -> None:
        """If two workers run this request at once, make this worker's attempt the current one."""
        if self.beside is not None and self.beside.worker == worker and self.worker is not None:
            other = Try(self.worker, self.tried_at)
            (self.worker, self.tried_at), self.beside = self.beside, other

    @property
    def last_chance_at(self) -> float:
        """Return the latest instant at which an attempt can start and still get its full timeout.
        Return the deadline if a worker may still answer late."""
        return self.deadline if self.overdue else self.deadline - self.try_timeout_s

    def wait_ends_at(self, since: float, wait_s: float) -> float:
        """Return when an optional wait ends, such as for a batch or a preferred worker. The wait
        takes at most half of the time until the deadline or queue timeout."""
        ends_at = self.deadline
        if self.queue_alarm is not None:
            ends_at = min(ends_at, self.queue_alarm.when)
        return since + min(wait_s, (ends_at - since) / 2)

    @property
    def awaits_overdue(self) -> bool:
        """Return True if the request may not be retried until a timed-out worker that still runs it
        has ended."""
        return bool(self.overdue) and (self.is_final or len(self.overdue) >= self.runs_max)

    def is_second_run(self, worker: WorkerId) -> bool:
        """Return True if this worker got the request while an earlier, timed-out worker still ran
        it."""
        return len(self.overdue) > 1 and self.overdue[-1] == worker

    def record_failed_try(
        self,
        worker: WorkerId,
        why: Why,
        took_s: float,
        *,
        is_overdue: bool = False,
        is_silent: bool = False,
    ) -> None:
        """Record a failed attempt: which worker to avoid, and whether the request may have killed
        or hung it. The request is not blamed if the worker may still answer (``is_overdue``) or its
        host was lost (``is_silent``). The caller changes the phase."""
        self.tried = (*_without_hedge(self.tried, worker.slot), FailedTry(worker.slot, why, took_s))
        self.may_have_run = self.may_have_run or why in MAY_HAVE_RUN
        if is_overdue:
            self.overdue = (*self.overdue, worker)
        self.must_run_alone = self.must_run_alone or self.may_have_run
        is_alone = not self.was_batched and not is_silent
        self.strikes += is_alone and why in STRIKES and not is_overdue
        self.has_hung = self.has_hung or (is_alone and why is Why.TIMEOUT)
        self.is_final = self.once and why not in SAFE_FOR_ONCE
        if is_silent and self.is_exclusive and why is Why.DIED:
            self.is_final = True  # a worker that is cut off continues
        if is_alone and why is Why.DIED:
            self.killed_at = self.tried_at + took_s
        # In a batch another request may be the cause, and the slot's next process may succeed.
        if why in EXCLUDES_SLOT and (why is not Why.TIMEOUT or (is_alone and not self.overrun)):
            self.excluded |= {worker.slot}
        self.worker = None
        if self.beside is not None:
            (self.worker, self.tried_at), self.beside = self.beside, None

    def record_returned_none(
        self, pools: frozenset[str], worker: WorkerId, started_at: float, *, is_done: bool
    ) -> None:
        """Record that the handler has run and returned None. If it never returns a value, its work
        ``is_done``, and other workers of these pools must not repeat it."""
        self.may_have_run = True
        if is_done:
            self.done = Done(worker, started_at)
        else:
            self.returned_nothing = (*self.returned_nothing, worker.slot)
        if is_done or self.once:
            self.excluded_pools |= pools

    def record_overdue_ended(self, worker: WorkerId, why: Why, *, is_alone: bool) -> None:
        """Record that a worker whose attempt had timed out has ended without an answer. The request
        is blamed for its death only if the worker had no other request (``is_alone``)."""
        self.overdue = tuple([other for other in self.overdue if other != worker])
        if why not in STRIKES:
            return
        if is_alone:
            self.excluded -= {worker.slot}  # as after any death: a new process may succeed
        self.strikes += is_alone and (why is Why.DIED or self.overrun is not None)
        if why is Why.DIED:
            self.tried = tuple([_died(tried, worker.slot) for tried in self.tried])


def _without_hedge(tried: tuple[FailedTry, ...], slot: str) -> list[FailedTry]:
    """Return a request's failed attempts without the entry that marks this worker as slow."""
    return [one for one in tried if one.why is not Why.HEDGED or one.worker != slot]


def _died(tried: FailedTry, slot: str) -> FailedTry:
    """Change a failed attempt's cause from timeout to death, if it was at the named worker."""
    is_its_own = tried.worker == slot and tried.why is Why.TIMEOUT
    return FailedTry(slot, Why.DIED, tried.took_s) if is_its_own else tried
