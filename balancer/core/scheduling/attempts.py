"""Start attempts: send one request or a batch to a worker, and set the timer of the attempt."""

from collections.abc import Sequence
from math import inf
from operator import attrgetter

from balancer.core.core_state import CoreState
from balancer.core.events import (
    Batching,
    Continue,
    Forward,
    ForwardBatch,
    Hedge,
    Reason,
    RequestId,
    TryTimedOut,
    Why,
)
from balancer.core.health.failing_workers import FailingWorkers
from balancer.core.pools.assignment import Assignment
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.worker_states import Signal, State
from balancer.core.requests.failed_attempts import record_slow
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.request_parts import NO_WAITS
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.item_clock import start_clock
from balancer.core.time_limits import Terms, given_up_at, instants

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_EJECTED = State.EJECTED
_FORWARDED = Signal.FORWARDED
_EACH = Batching.EACH
_DEADLINE = attrgetter("deadline")
_WITHOUT_WORK = {Why.UNDELIVERED, Why.EMPTY, Why.RETRY}


class Attempts:
    """Starts attempts: creates the action that sends requests to a worker, and sets their timer."""

    def __init__(self, core: CoreState, requests: Requests, failing: FailingWorkers) -> None:
        self._core = core
        self._failing = failing
        self._requests = requests

    def start(self, request: Request, member: Member, now: float) -> None:
        """Send the request to this worker, or refuse it if too little of its time is left."""
        limits = member.pool.limits
        if request.arrival.is_item:
            start_clock(request, self._core.timers, now)
        if request.is_too_late_to_try(now, limits):
            self._requests.refuse(request, Reason.DEADLINE, now)
            return
        if member.lanes is not None:
            member = self._lane_of(member)
        may_batch = limits.batch_max > 1 and member.batching is _EACH
        wants_time = may_batch and member.pool.service.should_sample(limits.batch_budget_s)
        counts_as_sample = wants_time or not may_batch
        held = self._assignment((request,), member, now, counts_as_sample)
        [forward] = self._begin((request,), member, held, wants_time)
        if forward.attempt == 1:
            self._requests.budget.record_first_tries(now, 1)
        self._core.actions.append(forward)
        self._occupy(member, held)
        if member.pool.hedge_rules is not None:
            member.pool.hedge_rules.begin_try(member.pool.name, now, self._core.timers)

    def hedge(self, request: Request, slow: Member, member: Member, now: float) -> None:
        """Send a request to a second worker, too, while the ``slow`` worker still runs it."""
        if member.lanes is not None:
            member = self._lane_of(member)
        slow_s = now - request.runs.started_at
        record_slow(request, slow.worker, slow_s)
        held = self._assignment((request,), member, now, counts_as_sample=False)
        [forward] = self._begin((request,), member, held)
        request.runs.select_try(slow.worker)  # if both fail, it is listed first
        self._core.actions.append(Hedge(forward, slow.worker, slow_s, request.arrived_at))
        self._occupy(member, held)

    def ask_next(self, request: Request, member: Member, now: float, may_be_silent: bool) -> None:
        """Ask the worker for the next chunk of its stream."""
        before = member.held
        assert before is not None
        held = self._assignment((request,), member, now, before.counts_as_sample, may_be_silent)
        held.is_replaced = before.is_replaced
        [forward] = self._begin((request,), member, held)
        self._core.actions.append(Continue(forward))
        self.hold(member, held)

    def start_batch(self, requests: list[Request], member: Member, now: float) -> None:
        """Send the requests to this worker in one message."""
        for request in requests:
            if request.arrival.is_item:
                start_clock(request, self._core.timers, now)
        held = self._assignment(requests, member, now, counts_as_sample=True)
        tries = tuple(self._begin(requests, member, held))
        self._requests.budget.record_first_tries(now, [one.attempt for one in tries].count(1))
        self._core.actions.append(ForwardBatch(member.worker, tries))
        self._occupy(member, held)

    def _lane_of(self, member: Member) -> Member:
        """Return the lane for a new attempt. A process that is the last resort of a request returns
        to the rotation, because that request may be a stream that never ends."""
        if member.state is _EJECTED:
            self._failing.readmit(member)
        return self._core.pools.free_lane(member)

    def _assignment(
        self,
        requests: Sequence[Request],
        member: Member,
        now: float,
        counts_as_sample: bool,
        may_be_silent: bool = False,
    ) -> Assignment:
        """Return what the worker is about to hold. A batch has the time of the request with the
        last deadline. Each other one is refused by its own deadline."""
        request = requests[0]
        is_next_chunk = not request.placement.pools
        if not is_next_chunk:  # the route of a stream stays that of its task
            member.route = request.arrival.route
        ids: tuple[RequestId, ...] = (request.id,)
        if len(requests) > 1:
            # From a list: CPython keeps thousands of the tuples that a generator has filled.
            ids = tuple([one.id for one in requests])
            request = max(requests, key=_DEADLINE)
        limits = member.pool.limits
        own_s = request.arrival.try_timeout_s
        terms = Terms(
            limits,
            now,
            request.deadline,
            request.timeout_s,
            own_s if own_s and own_s != limits.try_timeout_s else None,
            inf if member.task_timeouts_s is None else member.task_timeout_s(member.route),
            request.arrival.exclusive,
            is_next_chunk,
            may_be_silent,
        )
        longest_s = member.pool.longest_job.took_s(now)
        return Assignment(ids, terms, instants(terms, longest_s), counts_as_sample, longest_s)

    def _begin(
        self,
        requests: Sequence[Request],
        member: Member,
        held: Assignment,
        wants_time: bool = False,
    ) -> list[Forward]:
        """Record a new attempt for each request, and return the actions that send them."""
        worker = member.worker
        now = held.terms.started_at
        last_deadline = held.terms.deadline
        move_on_at = held.instants.move_on_at
        last_told_at = given_up_at(held.terms, move_on_at, member.is_ours, member.has_supervisor)
        is_batch = len(requests) > 1
        tries: list[Forward] = []
        for request in requests:
            if request.waits is not NO_WAITS or request.placement.affinity is not None:
                self._end_waits(request)
            attempt = request.begin_attempt(worker, now, is_batch)
            expires_at, told_at = move_on_at, last_told_at
            deadline = request.deadline
            if deadline < last_deadline:  # in a batch; two calls of min() would be slower
                expires_at = deadline if deadline < expires_at else expires_at
                told_at = deadline if deadline < told_at else told_at
            declined = count_declined(request, member.pool) if request.history.tried else 0
            tries.append(
                Forward(
                    worker,
                    request.id,
                    attempt,
                    told_at - now,
                    expires_at,
                    wants_time,
                    declined,
                    told_at >= deadline,
                )
            )
        return tries

    def _end_waits(self, request: Request) -> None:
        """End the waits of a request whose attempt begins, and cancel their timers."""
        waits = request.waits
        if waits.queue_alarm is not None or waits.grace_alarm is not None:
            self._core.timers.cancel(waits.queue_alarm)
            self._core.timers.cancel(waits.grace_alarm)
            request.waits = waits._replace(queue_alarm=None, grace_alarm=None)
        affinity = request.placement.affinity
        if affinity is not None:
            self._core.timers.cancel(affinity.alarm)
            affinity.reset(may_wait=False)

    def _occupy(self, member: Member, held: Assignment) -> None:
        """Mark the worker as busy."""
        if member.alarm is not None:
            self._core.timers.cancel(member.alarm)
            member.alarm = None
        self.hold(member, held)
        self._core.pools.move(member, _FORWARDED)
        if member.pool.streaks:
            self._failing.record_attempt(self._requests[held.requests[0]], member.process)

    def hold(self, member: Member, held: Assignment) -> None:
        """Record what the worker runs now, and set the timer for its first instant."""
        member.held = held
        due_at = held.instants.move_on_at
        if member.try_alarm is None or member.try_alarm.when > due_at:
            self._core.timers.cancel(member.try_alarm)
            member.try_alarm = self._core.timers.set(due_at, TryTimedOut(member.worker))


def count_declined(request: Request, pool: Pool) -> int:
    """Return how many of a request's earlier attempts did no work, as when a worker declined. An
    attempt that returned None counts as work if its worker belongs to this pool."""
    ran = [slot for slot in request.history.returned_nothing if slot in pool.members]
    declined = [one for one in request.history.tried if one.why in _WITHOUT_WORK]
    return len([one for one in declined if not (one.why is Why.EMPTY and one.worker in ran)])
