"""Decide what happens to a request when an attempt has failed, or its handler raised ``Retry``.

Three events lead to ``fail_attempt``: an empty or invalid reply (``replies.py``), a timeout
(``timeouts.py``) and the death of the worker (``workers.py``). The failure is recorded in the
request, with the workers that it must now avoid (``requests/failed_attempts.py``).

The request then takes the same path as a new one, unless it is held back as a suspect. If it has to
wait, it is queued ahead of the untried requests of its priority.
"""

from collections.abc import Set
from dataclasses import replace

from balancer.core.core_state import CoreState
from balancer.core.events import AttemptFailure, Reason, RetryDue, RetryLater, WorkerId
from balancer.core.pools.pool import Worker
from balancer.core.pools.worker_states import State
from balancer.core.requests.failed_attempts import (
    MAY_HAVE_RUN,
    is_late_strike,
    record_overdue_ended,
)
from balancer.core.requests.request_lifecycle import Phase, Request, Step
from balancer.core.requests.requests import Requests
from balancer.core.requests.retry_budget import costs_budget
from balancer.core.scheduling.suspects import Suspects
from balancer.core.scheduling.worker_choice import GiveUp, choose

FIRST_DELAY_S = 0.1
DELAY_MAX_S = 5.0
"""Without a delay of its own, a request waits twice as long each time, up to this."""


class Failover:
    """Retry, answer or refuse requests after a failed attempt."""

    def __init__(self, core: CoreState, requests: Requests, suspects: Suspects) -> None:
        self._core = core
        self._requests = requests
        self._suspects = suspects

    def fail_attempt(
        self,
        request: Request,
        worker: Worker,
        failure: AttemptFailure,
        now: float,
        *,
        is_overdue: bool = False,
        is_silent: bool = False,
    ) -> None:
        """End a request's failed attempt, then send the request to the next worker, queue it or
        refuse it. If a second worker runs it already, that attempt goes on instead.

        With ``is_overdue`` the attempt has timed out, but the worker may still answer. The request
        then stays open if nothing else can be done for it. With ``is_silent`` the worker's host was
        lost, which costs the request nothing.
        """
        limits = self._core.limits
        if worker.is_lane and not is_silent:
            self._share_out_blame(request, worker, failure)
        self._requests.record_failed_attempt(
            request, worker.id, failure, now, is_overdue=is_overdue, is_silent=is_silent
        )
        self._limit_late_runs(request)
        if worker.is_lane:
            _avoid_running_lane(request, worker, is_overdue=is_overdue)
        if request.runs.worker is None:
            request.move(Step.ATTEMPT_FAILED)
        if failure in MAY_HAVE_RUN and worker.pool.name not in request.placement.excluded_pools:
            # Another handler has failed, not another copy of the one whose work is done.
            request.history = replace(request.history, done=None)
        if failure is AttemptFailure.EMPTY and worker.pool.settings.is_left_after_empty(limits):
            request.placement.excluded_pools |= {worker.pool.name}
        if request.runs.worker is None:
            self._fail_over(request, failure, now, is_silent)

    def _limit_late_runs(self, request: Request) -> None:
        """Let no more workers run a request than it has strikes left. Each run may become one."""
        if strikes := request.suspicion.strikes:
            left = max(1, self._core.limits.strikes - strikes)
            request.runs.limit = min(request.runs.limit, left)

    def _share_out_blame(self, request: Request, lane: Worker, failure: AttemptFailure) -> None:
        """Note whether another request may be the cause of this failure in a lane. A death concerns
        all lanes, and so does a timeout while the event loop is blocked."""
        lanes = lane.process.lanes
        assert lanes is not None
        is_blocked = failure is AttemptFailure.TIMEOUT and lanes.is_blocked
        concerns_all = failure is AttemptFailure.DIED or is_blocked
        is_shared = concerns_all and len(lanes.running) > 1 and lane is not lanes.blocker
        request.runs.was_shared = is_shared
        if is_blocked and is_shared:
            request.runs.limit += 1  # two blocked loops must not keep it from a third worker
        suspicion = request.suspicion
        is_found = concerns_all and not is_shared and suspicion.endangers_neighbours
        if is_found and not suspicion.strikes:
            self._suspects.clear_all_but(request)
        if is_blocked and lanes.blocker in (None, lane):
            request.suspicion = replace(suspicion, may_have_blocked=True)

    def _fail_over(
        self, request: Request, failure: AttemptFailure, now: float, is_silent: bool
    ) -> None:
        """Schedule a request for its next attempt. End it instead if no worker is left, if it has
        killed too many, or if too many attempts have failed lately."""
        is_free = is_silent or request.awaits_overdue or not costs_budget(request, failure)
        if isinstance(choose(request), GiveUp):
            self._requests.give_up(request, now)
        elif request.suspicion.strikes >= self._core.limits.strikes:
            self._requests.refuse(request, Reason.POISONED, now)
        elif is_free or self._requests.budget.spend(now, len(self._core.pools)):
            self._suspects.schedule(request, now)
        elif request.runs.overdue:
            request.runs.limit = len(request.runs.overdue)  # it waits for their answers
            self._suspects.schedule(request, now)
        else:
            self._requests.refuse(request, Reason.RETRY_BUDGET, now)

    def answer_if_done(self, request: Request, pools: Set[str], now: float) -> bool:
        """Answer a request with None after a handler that never returns a value has run it. Return
        False instead if a pool other than ``pools`` may still give a result."""
        self._requests.recall_overdue(request, pools)
        worker_id = request.runs.worker
        holder = self._core.pools.find(worker_id) if worker_id is not None else None
        if holder is not None and holder.pool.name not in pools:
            return False
        if not isinstance(choose(request), GiveUp):
            return False
        self._requests.give_up(request, now)
        return True

    def end_overdue(
        self,
        request: Request,
        worker_id: WorkerId,
        failure: AttemptFailure,
        now: float,
        *,
        is_alone: bool,
    ) -> None:
        """Record that a worker whose attempt had timed out will not answer the request any more."""
        self._core.pools.must_reschedule = True
        record_overdue_ended(request, worker_id, failure, is_alone=is_alone)
        self._limit_late_runs(request)
        is_strike = is_late_strike(request.history, failure)
        is_queued = request.phase is Phase.QUEUED
        if is_strike and is_queued and request.suspicion.strikes >= self._core.limits.strikes:
            self._requests.refuse(request, Reason.POISONED, now)

    def retry_later(self, request: Request, worker: Worker, reply: RetryLater, now: float) -> None:
        """End an attempt whose handler raised ``Retry``, and set the time of the next one. The
        request waits outside the queue. Refuse it if that is too late, or it must not run twice."""
        self._requests.record_failed_attempt(request, worker.id, AttemptFailure.RETRY, now)
        if request.runs.worker is not None:
            return  # it was hedged, and the other attempt goes on
        request.move(Step.ATTEMPT_FAILED)
        due_at = now + (reply.delay_s or _delay_s(request))
        if (
            request.placement.is_final
            or due_at + self._core.limits.try_start_min_s > request.deadline
        ):
            detail = f"the handler asked for a later attempt: {reply.error}"
            self._requests.refuse(request, Reason.EXHAUSTED, now, detail)
        else:
            timer = self._core.timers.set(due_at, RetryDue(request.id))
            request.waits = request.waits._replace(grace_timer=timer)

    def on_retry_due(self, event: RetryDue, now: float) -> None:
        """Schedule a request again when the delay after its handler's ``Retry`` is over."""
        request = self._requests[event.request]
        request.waits = request.waits._replace(grace_timer=None)
        self._suspects.schedule(request, now)


def _avoid_running_lane(request: Request, lane: Worker, *, is_overdue: bool) -> None:
    """Keep a retry away from a run that may go on. Unlike a busy worker, the process of such a lane
    still takes requests. Unlike a killed worker, a cancelled thread does not stop."""
    if is_overdue and lane.process.state is not State.DRAINING:
        request.placement.excluded |= {lane.slot}
    if lane.state is State.CANCELLED and request.arrival.exclusive:
        request.placement.is_final = True


def _delay_s(request: Request) -> float:
    times = [tried.why for tried in request.history.tried].count(AttemptFailure.RETRY)
    return float(min(DELAY_MAX_S, FIRST_DELAY_S * 2 ** min(times - 1, 10)))
