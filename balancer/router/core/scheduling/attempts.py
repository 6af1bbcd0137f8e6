"""Start attempts: send one request or a batch to a worker, and set the timer of the attempt.

Each lane has a ``Worker`` record of its own. Once a lane is chosen, it takes the place of the
worker in the functions below.
"""

from collections.abc import Sequence
from dataclasses import replace
from math import inf
from operator import attrgetter

from balancer.protocol.vocabulary import AttemptFailure, Batching, Reason, RequestId
from balancer.router.core.actions import Continue, Forward, ForwardBatch, Hedge
from balancer.router.core.core_state import CoreState
from balancer.router.core.health.failing_workers import FailingWorkers
from balancer.router.core.pools.assignment import Assignment
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.worker_states import Signal, State
from balancer.router.core.requests.error_texts import LONGER_TIMEOUT, LONGER_TRY_TIMEOUT
from balancer.router.core.requests.failed_attempts import record_slow
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.request_parts import NO_WAITS
from balancer.router.core.requests.requests import Requests
from balancer.router.core.scheduling.item_clock import start_clock
from balancer.router.core.time_limits import (
    AttemptLimits,
    limit_at,
    own_try_timeout_s,
    times_out_at,
)
from balancer.router.core.timer_events import AttemptTimedOut

_DEADLINE = attrgetter("deadline")
_WITHOUT_WORK = {AttemptFailure.UNDELIVERED, AttemptFailure.EMPTY, AttemptFailure.RETRY}


class Attempts:
    """Starts attempts: creates the action that sends requests to a worker, and sets their timer."""

    def __init__(self, core: CoreState, requests: Requests, failing: FailingWorkers) -> None:
        self._core = core
        self._failing = failing
        self._requests = requests

    def start(self, request: Request, worker: Worker, now: float) -> None:
        """Send the request to this worker, or refuse it if too little time is left."""
        pool = worker.pool
        limits = pool.limits
        if request.failover_s:
            request.add_failover_time()
        if request.arrival.is_item:
            if request.placement.is_drained:
                self._requests.refuse(request, Reason.DRAINING, now)
                return
            start_clock(request, self._core.timers, now)
        if request.is_too_late_to_try(now, limits):
            self._requests.refuse(request, Reason.DEADLINE, now)
            return
        if worker.lanes is not None:
            worker = self._lane_of(worker)
        # The size of batches depends on how long the pool's handler takes for one request. If this
        # worker can take batches, only a time that it has measured itself counts for that estimate,
        # and it is asked for such a time now and then.
        may_batch = limits.batch_max > 1 and worker.batching is Batching.EACH
        wants_time = may_batch and pool.service.should_sample(limits.batch_budget_s)
        counts_as_sample = wants_time or not may_batch
        assignment = self._new_assignment((request,), worker, now, counts_as_sample)
        [forward] = self._begin((request,), worker, assignment, wants_time)
        if forward.attempt == 1:
            self._requests.budget.record_first_attempts(now, 1)
        elif request.suspicion.is_suspect:
            self._core.pools.note_suspect(worker)
        self._core.actions.append(forward)
        self._occupy(worker, assignment)
        if pool.hedge_rules is not None:
            pool.hedge_rules.begin_attempt(pool.name, now, self._core.timers)

    def take_over(self, request: Request, worker: Worker, now: float) -> None:
        """Make the worker's run of the same call the first attempt of this resent request. The run
        keeps its limit."""
        assignment = worker.assignment
        assert assignment is not None
        request.add_failover_time()
        start_clock(request, self._core.timers, now)
        self._end_waits(request)
        is_batch = len(assignment.requests) > 1
        request.arrived_at = assignment.limits.started_at  # or reports would show a negative wait
        request.begin_attempt(worker.id, assignment.limits.started_at, is_batch)
        ids = [*assignment.requests]
        ids[assignment.calls.index(request.arrival.call)] = request.id
        assignment.requests = tuple(ids)
        assignment.is_abandoned = is_batch

    def hedge(self, request: Request, slow: Worker, worker: Worker, now: float) -> None:
        """Send a request to a second worker, too, while the ``slow`` worker still runs it."""
        if worker.lanes is not None:
            worker = self._lane_of(worker)
        slow_s = now - request.runs.started_at
        record_slow(request, slow.id, slow_s)
        assignment = self._new_assignment((request,), worker, now, counts_as_sample=False)
        [forward] = self._begin((request,), worker, assignment)
        # ``_begin`` has made the new attempt the request's current one, so switch back to the slow
        # attempt. If the request is refused while both attempts run, the error for the client then
        # lists the earlier attempt first.
        request.runs.select_attempt(slow.id)
        self._core.actions.append(Hedge(forward, slow.id, slow_s, request.arrived_at))
        self._occupy(worker, assignment)

    def ask_next(self, request: Request, worker: Worker, now: float, may_be_silent: bool) -> None:
        """Ask the worker for the next chunk of its stream."""
        before = worker.assignment
        assert before is not None
        request.add_failover_time()
        is_sample = before.counts_as_sample
        assignment = self._new_assignment((request,), worker, now, is_sample, may_be_silent)
        [forward] = self._begin((request,), worker, assignment)
        self._core.actions.append(Continue(forward))
        self.assign(worker, assignment)

    def start_batch(self, requests: list[Request], worker: Worker, now: float) -> None:
        """Send the requests to this worker in one message."""
        for request in requests:
            if request.failover_s:
                request.add_failover_time()
            if request.arrival.is_item:
                start_clock(request, self._core.timers, now)
        assignment = self._new_assignment(requests, worker, now, counts_as_sample=True)
        forwards = tuple(self._begin(requests, worker, assignment))
        self._requests.budget.record_first_attempts(now, [one.attempt for one in forwards].count(1))
        self._core.actions.append(ForwardBatch(worker.id, forwards))
        self._occupy(worker, assignment)

    def _lane_of(self, process: Worker) -> Worker:
        """Return a free lane of the process, for a new attempt.

        An ejected process, which is paused because of its failures, gets a request only if no other
        worker is left. Its ejection is then ended at once. It cannot last until the reply, because
        the request may be a stream that never ends.
        """
        if process.state is State.EJECTED:
            self._failing.readmit(process)
        return self._core.pools.free_lane(process)

    def _new_assignment(
        self,
        requests: Sequence[Request],
        worker: Worker,
        now: float,
        counts_as_sample: bool,
        may_be_silent: bool = False,
    ) -> Assignment:
        """Return the record of what the worker is about to run, with the attempt's time limits.

        A batch gets the time limits of the request with the latest deadline. Each of its other
        requests is still refused when its own deadline passes, and keeps the time that it has
        named.
        """
        request = requests[0]
        is_next_chunk = not request.placement.pools
        # A request for the next chunk keeps the route with which the stream began, and so the
        # ``@task(try_timeout=…)`` of that function.
        if not is_next_chunk:
            worker.route = request.arrival.route
        ids: tuple[RequestId, ...] = (request.id,)
        calls: tuple[bytes, ...] = (request.arrival.call,)
        named_s = request.timeout_s if request.arrival.timeout_s else 0.0
        if len(requests) > 1:
            # The tuple is built from a list. If it were built from a generator, CPython would keep
            # thousands of these tuples in memory after their use.
            ids = tuple([one.id for one in requests])
            calls = tuple([one.arrival.call for one in requests])
            request = max(requests, key=_DEADLINE)
            named_s = max([one.timeout_s for one in requests if one.arrival.timeout_s], default=0.0)
        limits = worker.pool.limits
        own_s = (
            own_try_timeout_s(request.arrival, limits) if request.arrival.try_timeout_s else None
        )
        attempt_limits = AttemptLimits(
            limits,
            now,
            request.deadline,
            request.timeout_s,
            own_s,
            inf if worker.task_timeouts_s is None else worker.task_timeout_s(worker.route),
            named_s,
            is_next_chunk,
            may_be_silent,
        )
        due_at = times_out_at(attempt_limits)
        assignment = Assignment(ids, attempt_limits, due_at, counts_as_sample, calls)
        if own_s:
            is_cut_short = assignment.times_out_at >= request.deadline
            assignment.fix_for_call = LONGER_TIMEOUT if is_cut_short else LONGER_TRY_TIMEOUT
        return assignment

    def _begin(
        self,
        requests: Sequence[Request],
        worker: Worker,
        assignment: Assignment,
        wants_time: bool = False,
    ) -> list[Forward]:
        """Record a new attempt for each request, and return the actions that send them."""
        limits = assignment.limits
        now = limits.started_at
        last_expires_at = last_told_at = assignment.times_out_at
        if worker.has_supervisor:
            # The supervisor kills the worker by itself in the end. It does not know how far the
            # handler's calls to its own cluster postpone the limit.
            last_told_at = limit_at(replace(limits, limit_delay_s=inf))
        move_on_s = last_expires_at - now if last_told_at > last_expires_at else None
        is_batch = len(requests) > 1
        forwards: list[Forward] = []
        for request in requests:
            if request.waits is not NO_WAITS or request.placement.affinity is not None:
                self._end_waits(request)
            attempt = request.begin_attempt(worker.id, now, is_batch)
            expires_at, told_at = last_expires_at, last_told_at
            deadline = request.deadline
            if deadline < limits.deadline:  # another request of the batch has more time
                expires_at = min(expires_at, deadline)
                told_at = min(told_at, deadline)
            declined = count_declined(request, worker.pool) if request.history.tried else 0
            forwards.append(
                Forward(
                    worker.id,
                    request.id,
                    attempt,
                    told_at - now,
                    expires_at,
                    wants_time,
                    declined,
                    move_on_s,
                )
            )
        return forwards

    def _end_waits(self, request: Request) -> None:
        """End the waits of a request whose attempt begins, and cancel their timers."""
        waits = request.waits
        if waits.queue_timer is not None or waits.grace_timer is not None:
            self._core.timers.cancel(waits.queue_timer)
            self._core.timers.cancel(waits.grace_timer)
            request.waits = waits._replace(queue_timer=None, grace_timer=None)
        affinity = request.placement.affinity
        if affinity is not None:
            self._core.timers.cancel(affinity.timer)
            affinity.reset(may_wait=False)

    def _occupy(self, worker: Worker, assignment: Assignment) -> None:
        """Mark the worker as busy with this assignment, and set the timer of the attempt."""
        if worker.timer is not None:
            self._core.timers.cancel(worker.timer)
            worker.timer = None
        self.assign(worker, assignment)
        self._core.pools.move(worker, Signal.FORWARDED)
        if worker.batching is Batching.WHOLE and worker.pool.limits.batch_wait_s:
            # Requests may have waited for this worker's batch. A worker without batches can take
            # them at once.
            idle = worker.pool.idle.values()
            self._core.pools.has_changed |= any(one.batching is not Batching.WHOLE for one in idle)
        if worker.pool.streaks:
            self._failing.record_attempt(self._requests[assignment.requests[0]], worker.process)

    def assign(self, worker: Worker, assignment: Assignment) -> None:
        """Record what the worker runs now, and make sure that its timer fires no later than the
        attempt times out. An earlier timer from a previous attempt is kept, and is set again when
        it fires."""
        worker.assignment = assignment
        due_at = assignment.times_out_at
        if worker.attempt_timer is None or worker.attempt_timer.when > due_at:
            self._core.timers.cancel(worker.attempt_timer)
            worker.attempt_timer = self._core.timers.set(due_at, AttemptTimedOut(worker.id))


def count_declined(request: Request, pool: Pool) -> int:
    """Return how many of a request's earlier attempts did no work: the request was not delivered,
    was declined, or was put off with ``Retry``.

    An attempt in which a worker of ``pool`` ran the handler and got None did work, and is not
    counted.
    """
    ran = pool.workers.keys() & request.history.returned_nothing
    declined = [one for one in request.history.tried if one.why in _WITHOUT_WORK]
    worked = [one for one in declined if one.why is AttemptFailure.EMPTY and one.worker in ran]
    return len(declined) - len(worked) + request.history.unlisted_retries
