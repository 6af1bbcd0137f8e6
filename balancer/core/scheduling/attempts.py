"""Start attempts: send one request or a batch to a worker, and compute its time limit.

The limit comes from the cluster's ``try_timeout``, the call's ``timeout`` and ``try_timeout``, and
the task's ``try_timeout``. No other module combines them. An attempt that no second worker may run
beside it ends only at the deadline.
"""

from collections.abc import Sequence
from dataclasses import replace
from math import inf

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
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_EJECTED, _FORWARDED, _EACH = State.EJECTED, Signal.FORWARDED, Batching.EACH
_WITHOUT_WORK = {Why.UNDELIVERED, Why.EMPTY, Why.RETRY}


class Attempts:
    """Starts attempts: creates the action that sends requests to a worker, and sets their timer."""

    def __init__(self, requests: Requests, spoilt: SpoiltWorkers) -> None:
        self.limits = requests.limits
        self._spoilt = spoilt
        self._pools = requests.pools
        self._requests = requests
        self._suspects = requests.suspects
        self._deadlines = requests.deadlines
        self._budget = requests.budget
        self._actions = requests.actions

    def start(self, request: Request, member: Member, now: float) -> None:
        """Send the request to this worker, or refuse it if too little of its time is left."""
        if request.deadline - now < self.limits.try_start_min_s:
            self._requests.refuse(request, Reason.DEADLINE, now)
            return
        may_batch = self.limits.batch_max > 1 and member.batching is _EACH
        wants_time = may_batch and member.pool.service.should_sample(self.limits.batch_budget_s)
        [forward] = self._begin_tries((request,), member, now, wants_time)
        if forward.attempt == 1:
            self._budget.record_first_tries(now, 1)
        counts_as_sample = wants_time or not may_batch
        own_s = request.own_try_timeout_s
        self._actions.append(forward)
        self._assign((request.id,), member, now, forward.expires_at, own_s, counts_as_sample)
        if member.pool.hedge_rules is not None:
            member.pool.hedge_rules.begin_try(member.pool.name, now, self._deadlines)

    def hedge(self, request: Request, slow: Member, member: Member, now: float) -> None:
        """Send a request to a second worker, too, while the ``slow`` worker still runs it."""
        slow_s = now - request.tried_at
        request.note_slow(slow.worker, slow_s)
        [forward] = self._begin_tries((request,), member, now)
        request.select_try(slow.worker)  # if both fail, it is listed first
        own_s = request.own_try_timeout_s
        self._actions.append(Hedge(forward, slow.worker, slow_s, request.arrived_at))
        self._assign((request.id,), member, now, forward.expires_at, own_s, counts_as_sample=False)

    def ask_next(self, request: Request, member: Member, now: float) -> None:
        """Ask the worker for the next chunk of its stream."""
        assert member.held is not None
        [forward] = self._begin_tries((request,), member, now)
        member.held = held = replace(
            member.held,
            requests=(request.id,),
            started_at=now,
            expires_at=forward.expires_at,
            own_try_timeout_s=request.own_try_timeout_s,
            timer_late_s=0.0,
            kept_for_s=self._kept_for_s(request),
            teaches_timeout=not self._has_until_deadline(request),
        )
        due_at = min(held.expires_at, held.reclaim_at) if held.has_overtime else held.expires_at
        due_at = min(due_at, held.task_ends_at)
        member.try_alarm = self._deadlines.set(due_at, TryTimedOut(member.worker))
        self._actions.append(Continue(forward))

    def start_batch(self, requests: list[Request], member: Member, now: float) -> None:
        """Send the requests to this worker in one message."""
        # Tuples are made from lists: CPython keeps thousands of those that a generator has filled.
        tries = tuple(self._begin_tries(requests, member, now))
        self._budget.record_first_tries(now, [one.attempt for one in tries].count(1))
        # A request that has less time than the others is refused by its own deadline.
        expires_at = max([one.expires_at for one in tries])
        own_s = requests[0].own_try_timeout_s
        self._actions.append(ForwardBatch(member.worker, tries))
        self._assign(tuple([one.request for one in tries]), member, now, expires_at, own_s)

    def _begin_tries(
        self, requests: Sequence[Request], member: Member, now: float, wants_time: bool = False
    ) -> list[Forward]:
        """Record a new attempt for each request, and return the actions that send them."""
        worker, was_batched = member.worker, len(requests) > 1
        usual_s, learned = 0.0, member.pool.learned_timeout
        if learned.longest_s and self.limits.overtime:
            usual_s = learned.timeout_s(now)
        if requests[0].pools:  # else it continues a stream, and the route stays that of its task
            member.route = requests[0].route
        task_s = inf if member.task_timeouts_s is None else member.task_timeout_s(member.route)
        tries: list[Forward] = []
        keeps = self.limits.keeps_slow_workers
        for request in requests:
            if request.queue_alarm is not None or request.grace_alarm is not None:
                self._deadlines.cancel(request.queue_alarm)
                self._deadlines.cancel(request.grace_alarm)
                request.queue_alarm = request.grace_alarm = None
            if request.affinity is not None:
                self._deadlines.cancel(request.affinity.alarm)
                request.affinity.reset(may_wait=False)
            if request.is_deferred:
                self._suspects.stop_deferring(request)
            attempt = request.forwarded_to(worker, now, was_batched)
            deadline, expires_at = request.deadline, now + request.try_timeout_s
            if usual_s and usual_s > request.try_timeout_s and request.own_try_timeout_s is None:
                expires_at = now + usual_s
            if deadline < expires_at:
                expires_at = deadline
            if request.is_exclusive or (keeps and self._has_until_deadline(request)):
                expires_at = deadline
            if keeps and member.has_supervisor and (kept_for_s := self._kept_for_s(request)):
                deadline = now + kept_for_s
            # Without overtime, a worker that can be killed is given up with the attempt.
            if not self.limits.overtime or request.own_try_timeout_s is not None:
                if member.is_ours:
                    deadline = expires_at
                elif member.has_supervisor:
                    deadline = min(deadline, expires_at + self.limits.hang_kill_after_s)
            if now + task_s < deadline:
                deadline = now + task_s
            declined = _count_declined(request, member.pool) if request.tried else 0
            tries.append(
                Forward(
                    worker, request.id, attempt, deadline - now, expires_at, wants_time, declined
                )
            )
        return tries

    def _has_until_deadline(self, request: Request) -> bool:
        """Return True if an attempt of this request does not time out before the deadline."""
        is_next_chunk = not request.pools
        return request.is_exclusive or (is_next_chunk and self._kept_for_s(request) > 0)

    def _kept_for_s(self, request: Request) -> float:
        """Return how long a worker with this request keeps its slot, or 0 if the usual limit holds.
        The time that the request spent in the queue or with another worker does not count."""
        if not self.limits.keeps_slow_workers or request.own_try_timeout_s is not None:
            return 0.0
        return max(self.limits.deadline_s, request.timeout_s)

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
        if member.alarm is not None:
            self._deadlines.cancel(member.alarm)
            member.alarm = None
        is_last_resort = member.state is _EJECTED
        member.held = held = Assignment(
            requests,
            now,
            expires_at,
            self.limits,
            is_last_resort,
            counts_as_sample,
            own_try_timeout_s,
        )
        if self.limits.keeps_slow_workers:
            running = self._requests.open_of(held)
            held.kept_for_s = max([self._kept_for_s(one) for one in running])
            held.teaches_timeout = not running[0].is_exclusive
        due_at = expires_at
        if self.limits.overtime and expires_at > now + self.limits.try_timeout_s:
            due_at = min(due_at, held.reclaim_at)  # the slot may be needed before the timeout
        if member.task_timeouts_s is not None:
            held.task_timeout_s = member.task_timeout_s(member.route)
            due_at = min(due_at, held.task_ends_at)
        if member.try_alarm is None or member.try_alarm.when > due_at:
            self._deadlines.cancel(member.try_alarm)
            member.try_alarm = self._deadlines.set(due_at, TryTimedOut(member.worker))
        self._pools.move(member, _FORWARDED)
        pool = member.pool
        if pool.streaks:
            self._spoilt.record_attempt(self._requests[requests[0]], member)
        if pool.backlog is not None:
            pool.backlog.starts.extend([now] * len(requests))


def _count_declined(request: Request, pool: Pool) -> int:
    """Return how many of a request's earlier attempts did no work, as when a worker declined. An
    attempt that returned None counts as work if its worker belongs to this pool."""
    ran = [slot for slot in request.returned_nothing if slot in pool.members]
    return sum(
        one.why in _WITHOUT_WORK and not (one.why is Why.EMPTY and one.worker in ran)
        for one in request.tried
    )
