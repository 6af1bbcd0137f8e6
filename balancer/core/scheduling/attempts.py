"""Start attempts: send one request or a batch to a worker, and compute its time limit.

The limit comes from the cluster's ``try_timeout``, the call's ``timeout`` and ``try_timeout``, and
the task's ``try_timeout``. No other module combines them. An attempt that no second worker may run
beside it ends only at the deadline.
"""

from collections.abc import Sequence
from dataclasses import replace
from math import inf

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
from balancer.core.outcomes.spoilt_workers import SpoiltWorkers
from balancer.core.pools.assignment import Assignment
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.worker_states import Signal, State
from balancer.core.requests.failed_attempts import record_slow
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.request_parts import NO_WAITS
from balancer.core.requests.requests import Requests

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_EJECTED = State.EJECTED
_FORWARDED = Signal.FORWARDED
_EACH = Batching.EACH
_WITHOUT_WORK = {Why.UNDELIVERED, Why.EMPTY, Why.RETRY}


class Attempts:
    """Starts attempts: creates the action that sends requests to a worker, and sets their timer."""

    def __init__(self, core: CoreState, requests: Requests, spoilt: SpoiltWorkers) -> None:
        self._core = core
        self._spoilt = spoilt
        self._requests = requests

    def start(self, request: Request, member: Member, now: float) -> None:
        """Send the request to this worker, or refuse it if too little of its time is left."""
        limits = self._core.limits
        if request.is_too_late_to_try(now, limits):
            self._requests.refuse(request, Reason.DEADLINE, now)
            return
        if member.lanes is not None:
            member = self._lane_of(member)
        may_batch = limits.batch_max > 1 and member.batching is _EACH
        wants_time = may_batch and member.pool.service.should_sample(limits.batch_budget_s)
        [forward] = self._begin_tries((request,), member, now, wants_time)
        if forward.attempt == 1:
            self._requests.budget.record_first_tries(now, 1)
        counts_as_sample = wants_time or not may_batch
        own_s = request.runs.own_try_timeout_s
        self._core.actions.append(forward)
        self._assign((request.id,), member, now, forward.expires_at, own_s, counts_as_sample)
        if member.pool.hedge_rules is not None:
            member.pool.hedge_rules.begin_try(member.pool.name, now, self._core.timers)

    def hedge(self, request: Request, slow: Member, member: Member, now: float) -> None:
        """Send a request to a second worker, too, while the ``slow`` worker still runs it."""
        if member.lanes is not None:
            member = self._lane_of(member)
        slow_s = now - request.runs.started_at
        record_slow(request, slow.worker, slow_s)
        [forward] = self._begin_tries((request,), member, now)
        request.runs.select_try(slow.worker)  # if both fail, it is listed first
        own_s = request.runs.own_try_timeout_s
        self._core.actions.append(Hedge(forward, slow.worker, slow_s, request.arrived_at))
        self._assign((request.id,), member, now, forward.expires_at, own_s, counts_as_sample=False)

    def ask_next(self, request: Request, member: Member, now: float) -> None:
        """Ask the worker for the next chunk of its stream."""
        assert member.held is not None
        [forward] = self._begin_tries((request,), member, now)
        held = replace(
            member.held,
            requests=(request.id,),
            started_at=now,
            expires_at=forward.expires_at,
            own_try_timeout_s=request.runs.own_try_timeout_s,
            timer_late_s=0.0,
            kept_for_s=self._kept_for_s(request),
            teaches_timeout=not self._has_until_deadline(request),
        )
        member.held = held
        due_at = min(held.expires_at, held.reclaim_at) if held.has_overtime else held.expires_at
        due_at = min(due_at, held.task_ends_at)
        member.try_alarm = self._core.timers.set(due_at, TryTimedOut(member.worker))
        self._core.actions.append(Continue(forward))

    def start_batch(self, requests: list[Request], member: Member, now: float) -> None:
        """Send the requests to this worker in one message."""
        # Tuples are made from lists: CPython keeps thousands of those that a generator has filled.
        tries = tuple(self._begin_tries(requests, member, now))
        self._requests.budget.record_first_tries(now, [one.attempt for one in tries].count(1))
        # A request that has less time than the others is refused by its own deadline.
        expires_at = max([one.expires_at for one in tries])
        own_s = requests[0].runs.own_try_timeout_s
        self._core.actions.append(ForwardBatch(member.worker, tries))
        self._assign(tuple([one.request for one in tries]), member, now, expires_at, own_s)

    def _lane_of(self, member: Member) -> Member:
        """Return the lane for a new attempt. A process that is the last resort of a request returns
        to the rotation, because that request may be a stream that never ends."""
        if member.state is _EJECTED:
            self._spoilt.readmit(member)
        return self._core.pools.free_lane(member)

    def _begin_tries(
        self, requests: Sequence[Request], member: Member, now: float, wants_time: bool = False
    ) -> list[Forward]:
        """Record a new attempt for each request, and return the actions that send them."""
        limits = self._core.limits
        worker = member.worker
        was_shared = len(requests) > 1
        usual_s = 0.0
        learned = member.pool.learned_timeout
        if learned.longest_s and limits.overtime:
            usual_s = learned.timeout_s(now)
        first = requests[0]
        if first.placement.pools:  # else it continues a stream, whose route stays that of its task
            member.route = first.arrival.route
        task_s = inf if member.task_timeouts_s is None else member.task_timeout_s(member.route)
        tries: list[Forward] = []
        keeps = limits.keeps_slow_workers
        for request in requests:
            if request.waits is not NO_WAITS or request.placement.affinity is not None:
                self._end_waits(request)
            runs = request.runs
            attempt = request.begin_attempt(worker, now, was_shared)
            deadline = request.deadline
            expires_at = now + runs.try_timeout_s
            if usual_s and usual_s > runs.try_timeout_s and runs.own_try_timeout_s is None:
                expires_at = now + usual_s
            if deadline < expires_at:
                expires_at = deadline
            if request.arrival.exclusive or (keeps and self._has_until_deadline(request)):
                expires_at = deadline
            if keeps and member.has_supervisor and (kept_for_s := self._kept_for_s(request)):
                deadline = now + kept_for_s
            # Without overtime, a worker that can be killed is given up with the attempt.
            if not limits.overtime or runs.own_try_timeout_s is not None:
                if member.is_ours:
                    deadline = expires_at
                elif member.has_supervisor:
                    deadline = min(deadline, expires_at + limits.hang_kill_after_s)
            if now + task_s < deadline:
                deadline = now + task_s
            declined = _count_declined(request, member.pool) if request.history.tried else 0
            tries.append(
                Forward(
                    worker, request.id, attempt, deadline - now, expires_at, wants_time, declined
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
        if waits.is_deferred:
            self._requests.suspects.stop_deferring(request)

    def _has_until_deadline(self, request: Request) -> bool:
        """Return True if an attempt of this request does not time out before the deadline."""
        is_next_chunk = not request.placement.pools
        return request.arrival.exclusive or (is_next_chunk and self._kept_for_s(request) > 0)

    def _kept_for_s(self, request: Request) -> float:
        """Return how long a worker with this request keeps its slot, or 0 if the usual limit holds.
        The time that the request spent in the queue or with another worker does not count."""
        if not self._core.limits.keeps_slow_workers or request.runs.own_try_timeout_s is not None:
            return 0.0
        return max(self._core.limits.deadline_s, request.timeout_s)

    def _assign(
        self,
        requests: tuple[RequestId, ...],
        member: Member,
        now: float,
        expires_at: float,
        own_try_timeout_s: float | None,
        counts_as_sample: bool = True,
    ) -> None:
        """Mark the worker as busy with these requests, and set the timer of the attempt."""
        limits = self._core.limits
        if member.alarm is not None:
            self._core.timers.cancel(member.alarm)
            member.alarm = None
        is_last_resort = member.state is _EJECTED
        held = Assignment(
            requests,
            now,
            expires_at,
            limits,
            is_last_resort,
            counts_as_sample,
            own_try_timeout_s,
        )
        member.held = held
        if limits.keeps_slow_workers:
            running = self._requests.open_of(held)
            held.kept_for_s = max([self._kept_for_s(one) for one in running])
            held.teaches_timeout = not running[0].arrival.exclusive
        due_at = expires_at
        if limits.overtime and expires_at > now + limits.try_timeout_s:
            due_at = min(due_at, held.reclaim_at)  # the slot may be needed before the timeout
        if member.task_timeouts_s is not None:
            held.task_timeout_s = member.task_timeout_s(member.route)
            due_at = min(due_at, held.task_ends_at)
        if member.try_alarm is None or member.try_alarm.when > due_at:
            self._core.timers.cancel(member.try_alarm)
            member.try_alarm = self._core.timers.set(due_at, TryTimedOut(member.worker))
        self._core.pools.move(member, _FORWARDED)
        pool = member.pool
        if pool.streaks:
            self._spoilt.record_attempt(self._requests[requests[0]], member.process)
        if pool.backlog is not None:
            pool.backlog.starts.extend([now] * len(requests))


def _count_declined(request: Request, pool: Pool) -> int:
    """Return how many of a request's earlier attempts did no work, as when a worker declined. An
    attempt that returned None counts as work if its worker belongs to this pool."""
    ran = [slot for slot in request.history.returned_nothing if slot in pool.members]
    declined = [one for one in request.history.tried if one.why in _WITHOUT_WORK]
    return len([one for one in declined if not (one.why is Why.EMPTY and one.worker in ran)])
