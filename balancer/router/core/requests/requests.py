"""All open requests: accept or refuse new ones, and end each exactly once.

A request is *open* from its acceptance until it is answered, refused or dropped.
"""

from collections import defaultdict
from collections.abc import Sequence
from math import inf

from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import (
    TRIED_MAX,
    AttemptFailure,
    ClientId,
    Exit,
    NotEntered,
    Reason,
    RequestId,
    UnfinishedAttempt,
    WorkerId,
    WorkerReply,
)
from balancer.router.core.actions import Answer, AttemptFailed, Forget, Refuse
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import RequestArrived
from balancer.router.core.pools.assignment import Assignment
from balancer.router.core.pools.pool import Pool
from balancer.router.core.pools.routes import Routes
from balancer.router.core.pools.session_affinity import Affinity, rate_answer
from balancer.router.core.requests.error_hints import explain_refusal
from balancer.router.core.requests.failed_attempts import (
    answer_from_empty,
    explain_failure,
    record_failure,
)
from balancer.router.core.requests.once_ids import OnceIds
from balancer.router.core.requests.open_calls import OpenCalls
from balancer.router.core.requests.queue import Queue
from balancer.router.core.requests.request_lifecycle import Phase, Request, Step
from balancer.router.core.requests.retry_budget import RetryBudget
from balancer.router.core.time_limits import limit_at

SAME_MOMENT_S = 0.1
"""If a run is killed this soon after its request's deadline, the kill counts as ending the request.
A limit that equals the timeout comes a little after the deadline, because it begins later."""


class Requests:
    """All open requests and their queue. Admits new ones, and ends each with an answer or an
    error."""

    def __init__(self, core: CoreState) -> None:
        self._core = core
        self._clients: defaultdict[ClientId, dict[RequestId, Request]] = defaultdict(dict)
        self.queue = Queue()
        self.routes = Routes(core.pools.order)
        self.budget = RetryBudget(core)
        self.once_ids = OnceIds(core)
        self.open_calls = OpenCalls()
        self.is_draining = False
        """True while the balancer is stopping, and so refuses new requests. It still accepts the
        calls that its own workers make, because accepted requests need those calls in order to
        finish."""
        self.is_app_draining = False
        """True once the cluster's web application has begun to shut down, so that new HTTP requests
        for it are refused. Function calls are still accepted until ``is_draining`` is set."""
        self.must_read_clients = False
        """True if the main loop must read from clients even while all workers are busy, because a
        message may not need an idle worker. It may ask for the next chunk of a stream, or may have
        to be refused because the balancer is stopping."""

    def reroute(self) -> None:
        """Find the pools of every open request again, because the pools or routes have changed."""
        self.routes.update(self._core.pools.order)
        for request in self._core.open_requests.values():
            placement = request.placement
            route, module = request.arrival.route, request.arrival.module
            placement.pools = self.routes.reassign(
                route, placement.affinity, placement.pools, module
            )
            placement.set_unfit(self.routes.unfit_slots(route))

    def find(self, request: RequestId) -> Request | None:
        """Return the request if it is still open, else None."""
        return self._core.open_requests.get(request)

    def __getitem__(self, request: RequestId) -> Request:
        return self._core.open_requests[request]

    def __len__(self) -> int:
        return len(self._core.open_requests)

    def all(self) -> list[Request]:
        return list(self._core.open_requests.values())

    def of(self, client: ClientId) -> list[Request]:
        """Return the open requests of this client."""
        return list(self._clients.get(client, {}).values())

    def open_of(self, assignment: Assignment) -> list[Request]:
        """Return the requests of a worker's assignment that have not ended yet."""
        requests = map(self._core.open_requests.get, assignment.requests)
        return [request for request in requests if request is not None]

    def tried_by(self, worker_id: WorkerId, assignment: Assignment) -> list[Request]:
        """Return the requests of a worker's assignment that have not ended, and whose attempt in
        this worker has not timed out."""
        requests = self.open_of(assignment)
        return [request for request in requests if request.runs.is_tried_by(worker_id)]

    # --- how a request begins -----------------------------------------------------------------

    def admit(self, event: RequestArrived, now: float) -> Request | None:
        """Accept a new request and return its record, which the caller must schedule. If the
        request cannot be accepted, refuse it and return None."""
        reason = self._reason_not_to_admit(event)
        if reason is not None:
            self._refuse_new(event, reason, now)
            return None
        affinity = None
        if event.key is not None:
            affinity = Affinity(event.key, may_wait=self._core.limits.sticky_wait_s != 0)
        routes = self.routes
        is_for_all = event.route is None and routes.are_all_equal
        pools = routes.pools if is_for_all else routes.assign(event.route, affinity, event.module)
        request = self._add(event, now, pools, affinity)
        if routes.lacking:
            request.placement.set_unfit(routes.unfit_slots(event.route))
        if event.stream is not None:
            request.stream = event.stream
            request.placement.must_run_alone = True
        if event.once:
            self.once_ids.add(request)
        return request

    def _reason_not_to_admit(self, event: RequestArrived) -> Reason | None:
        """Return the reason to refuse a new request at once, or None if it is accepted."""
        limits = self._core.limits
        if event.size_bytes > limits.max_body_bytes:
            return Reason.TOO_LARGE
        if self.is_draining and event.outer is None:
            return Reason.DRAINING
        if self.is_app_draining and event.route == APP_ROUTE:
            return Reason.DRAINING
        if event.once and self.once_ids.has(event):
            return Reason.DUPLICATE
        if len(self._clients.get(event.client, ())) >= limits.client_limit:
            return Reason.CLIENT_LIMIT
        return None

    def admit_next(self, event: RequestArrived, now: float) -> Request:
        """Accept a request for the next chunk of a stream, even during a shutdown. It gets no pool,
        because only the worker of the stream can answer."""
        return self._add(event, now, (), None)

    def _add(
        self, event: RequestArrived, now: float, pools: tuple[Pool, ...], affinity: Affinity | None
    ) -> Request:
        """Create the record of an open request, and set its deadline."""
        limits = self._core.limits
        deadline = limits.deadline(now, event.timeout_s)
        request = Request(event, now, deadline, pools, affinity)
        if event.timeout_s is None and limits.has_default_deadline:
            request.failover_s = limits.deadline_s - limits.wait_s
        self._core.open_requests[request.id] = request
        self._clients[event.client][request.id] = request
        if not event.is_item:
            self._core.timers.set_deadline(request.id, deadline)
        if event.outer is not None:
            self.open_calls.on_begun(event.outer)
        return request

    def _refuse_new(self, event: RequestArrived, reason: Reason, now: float) -> None:
        refusal = Refuse(
            event.request,
            reason,
            may_have_run=reason is Reason.DUPLICATE,
            retry_after_s=self._retry_after_s(reason, self.routes.serving(event.route)),
            arrived_at=now,
            route=event.route,
        )
        self._core.actions.append(refusal)

    # --- how a request ends -------------------------------------------------------------------

    def answer(
        self, request: Request, worker_id: WorkerId, reply: WorkerReply, started_at: float
    ) -> None:
        """End a request by sending a worker's reply to its client."""
        self._close(request, Step.ANSWERED)
        runs = request.runs
        attempt = runs.attempts
        unfinished: tuple[UnfinishedAttempt, ...] = ()
        if attempt > 1:
            self.abandon_runs(request)
            attempt, unfinished = runs.number_of(worker_id), runs.unfinished(but=worker_id)
        history = request.history
        if request.arrival.once and _was_never_entered(request, reply):
            self.once_ids.forget(request)
        placement = request.placement
        sticky = None
        if placement.affinity is not None:
            declined_by = {one.worker for one in history.tried if one.why is AttemptFailure.EMPTY}
            sticky = rate_answer(placement.affinity, worker_id.slot, placement.pools, declined_by)
        self._core.actions.append(
            Answer(
                request.id,
                worker_id,
                reply,
                runs.attempts,
                history.tried[-TRIED_MAX:],
                request.arrived_at,
                started_at,
                sticky,
                request.arrival.route,
                attempt,
                unfinished,
            )
        )

    def give_up(self, request: Request, now: float) -> None:
        """End a request that has no worker left to try: with a 503, with a 404 if no pool serves
        its route, or with its empty result if its work is done."""
        done, arrival = request.history.done, request.arrival
        if done is not None and (reply := answer_from_empty(done.values)) is not None:
            self.answer(request, done.worker, reply, done.started_at)
        elif request.runs.attempts:
            self.refuse(request, Reason.EXHAUSTED, now)
        elif not request.placement.pools and (arrival.route or not self.routes.are_all_equal):
            detail = self.routes.explain(arrival.route, arrival.module)
            self.refuse(request, Reason.NO_ROUTE, now, detail)
        else:
            self.refuse(request, Reason.NO_WORKERS, now)

    def refuse(
        self,
        request: Request,
        reason: Reason,
        now: float,
        detail: str = "",
        *,
        is_overload: bool = False,
    ) -> None:
        """End the request with an error for its client. A worker that is busy with it continues."""
        detail = explain_refusal(request, reason, self._core, now, detail)
        self.abandon_runs(request, now + SAME_MOMENT_S if reason is Reason.DEADLINE else -inf)
        # An attempt that is still running appears in the client's list of attempts as a timeout.
        while request.phase is Phase.RUNNING and request.runs.worker is not None:
            self.record_failed_attempt(request, request.runs.worker, AttemptFailure.TIMEOUT, now)
        self._close(request, Step.REFUSED)
        retry_s = self._retry_after_s(reason, request.placement.pools_left())
        if is_overload:
            # An overloaded pool lets a request wait for at most half of its timeout. So the
            # requests that wait now will be gone after that time.
            retry_s = request.timeout_s / 2 or retry_s
        self._core.actions.append(
            Refuse(
                request.id,
                reason,
                request.runs.attempts,
                request.history.tried[-TRIED_MAX:],
                request.history.may_have_run,
                retry_s,
                detail,
                request.arrived_at,
                is_overload,
                request.arrival.route,
                request.waits.grace_timer is not None,
            )
        )

    def drop(self, request: Request, *, is_cancelled: bool = False, has_left: bool = False) -> None:
        """End the request without a reply. Its client has cancelled it, has withdrawn it, or has
        disconnected (``has_left``)."""
        was_left_waiting = has_left and request.phase is not Phase.RUNNING
        self.abandon_runs(request)
        self._close(request, Step.CLIENT_GONE)
        route, unfinished = request.arrival.route, request.runs.unfinished()
        self._core.actions.append(
            Forget(
                request.id, request.arrived_at, is_cancelled, was_left_waiting, route, unfinished
            )
        )

    def _close(self, request: Request, step: Step) -> None:
        """Remove an ended request and its timers. A worker that still runs it stays busy."""
        was_running = request.phase is Phase.RUNNING
        if not was_running:
            if request.id in self.queue:
                self.queue.remove(request)
            self.queue.end_aside(request)
            self._core.timers.cancel(request.waits.queue_timer)
            self._core.timers.cancel(request.waits.grace_timer)
            if request.placement.affinity is not None:
                self._core.timers.cancel(request.placement.affinity.timer)
        request.move(step)
        arrival = request.arrival
        if arrival.once:
            may_have_run = step is Step.ANSWERED or request.history.may_have_run or was_running
            if not may_have_run:
                self.once_ids.forget(request)
        if arrival.outer is not None:
            self.open_calls.on_ended(arrival.outer)
        del self._core.open_requests[request.id]
        of_client = self._clients[arrival.client]
        del of_client[request.id]
        if not of_client:
            del self._clients[arrival.client]

    def abandon_runs(self, request: Request, killed_after: float = -inf) -> None:
        """Record that no client waits for the request's runs any more, so that their handlers must
        not unwind. This applies only to the runs whose limits come after ``killed_after``."""
        for worker in map(self._core.pools.find, request.runs.at_work()):
            if worker is not None and (assignment := worker.assignment) is not None:
                assignment.is_abandoned |= limit_at(assignment.limits) > killed_after

    def record_failed_attempt(
        self,
        request: Request,
        worker_id: WorkerId,
        failure: AttemptFailure,
        now: float,
        *,
        is_ending: bool = False,
        is_silent: bool = False,
        exit: Exit | None = None,
    ) -> None:
        """Record and report a request's failed attempt. The caller decides what happens next."""
        request.runs.select_attempt(worker_id)
        took_s = now - request.runs.started_at
        record_failure(request, worker_id, failure, took_s, is_silent=is_silent, exit=exit)
        self._core.actions.append(
            AttemptFailed(
                worker_id,
                request.id,
                request.runs.number_of(worker_id),
                failure,
                took_s,
                request.arrived_at,
                is_ending,
                has_other_attempt=request.runs.worker is not None,
                why_invalid=explain_failure(request, worker_id.slot, failure),
                exit=exit,
            )
        )

    def _retry_after_s(self, reason: Reason, pools: Sequence[Pool]) -> float | None:
        """Return an estimate of how long a refused client should wait before it sends the request
        for these pools again. Return None if there is no estimate for this reason."""
        if reason is Reason.NO_WORKERS:
            return self._core.limits.grace_s
        if pools and reason in (Reason.QUEUE_FULL, Reason.QUEUE_TIMEOUT, Reason.CLIENT_LIMIT):
            pool = next((one for one in pools if one.serving), pools[0])
            work_s = (self.queue.count_in(pool) + 1) * pool.service.mean_s
            return work_s / max(1, pool.serving * pool.concurrency) or None
        return None


def _was_never_entered(request: Request, reply: WorkerReply) -> bool:
    """Return True if it is certain that the user's function was never called for this request: the
    answering worker rejected the request before the call, and no earlier attempt was begun."""
    return isinstance(reply, NotEntered) and all(
        one.why is AttemptFailure.UNDELIVERED for one in request.history.tried
    )
