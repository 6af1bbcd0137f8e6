"""All open requests: accept or refuse new ones, and end each exactly once."""

from collections.abc import Callable, Set

from balancer.core.events import (
    Action,
    Answer,
    ClientId,
    Forget,
    HangConfirmed,
    Outcome,
    Reason,
    Refuse,
    RequestArrived,
    RequestId,
    TryFailed,
    Why,
    WorkerId,
    WorkerReply,
)
from balancer.core.limits import Limits
from balancer.core.pools.assignment import Assignment
from balancer.core.pools.pool import Pools
from balancer.core.pools.routes import Routes
from balancer.core.pools.session_affinity import Affinity, rate_answer
from balancer.core.requests.error_texts import explain_last_attempt, explain_missed_deadline
from balancer.core.requests.once_ids import OnceIds
from balancer.core.requests.queue import Queue
from balancer.core.requests.request_lifecycle import TRANSITIONS, Phase, Request, Step
from balancer.core.requests.retry_budget import RetryBudget
from balancer.core.requests.suspect_requests import Suspects
from balancer.core.timers import Deadlines

_NIL = WorkerReply(Outcome.ANSWER, 200, b"\xc0")
"""The answer if the work was done by a handler that returns nothing."""

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_TRYING, _ANSWERED = Phase.TRYING, Step.ANSWERED


class Requests:
    """All open requests and their queue. Admits new ones, and ends each with an answer or an
    error."""

    def __init__(self, limits: Limits, pools: Pools) -> None:
        self.queue = Queue()
        self.limits = limits
        self.is_draining = False
        """True if new requests are refused."""
        self.must_read_clients = False
        """True if a message of a client may need no idle worker: it asks for the next chunk of a
        stream, or is refused because the balancer drains."""
        self.pools = pools
        self.routes = Routes(pools.order)
        self.actions: list[Action] = []
        """What is to be done, in order. All parts of the core append to this list."""
        self.budget = RetryBudget(limits)
        self._open: dict[RequestId, Request] = {}
        self.find: Callable[[RequestId], Request | None] = self._open.get
        """Returns the request if it is still open, else None."""
        self.deadlines = Deadlines(self._open)
        self._clients: dict[ClientId, dict[RequestId, Request]] = {}
        self.once_ids = OnceIds(limits)
        self.suspects = Suspects(limits, self.deadlines)

    def reconfigure(self, limits: Limits) -> None:
        """Use these limits from now on. Open requests keep their timers."""
        self.limits = limits
        self.budget.limits = self.once_ids.limits = self.suspects.limits = limits

    def reroute(self) -> None:
        """Find the pools of every open request again, because the pools or routes have changed."""
        self.routes.update(self.pools.order)
        for request in self._open.values():
            affinity, pools = request.affinity, request.pools
            request.pools = self.routes.reassign(request.route, affinity, pools)

    def __getitem__(self, request: RequestId) -> Request:
        return self._open[request]

    def __len__(self) -> int:
        return len(self._open)

    def all(self) -> list[Request]:
        return list(self._open.values())

    def of(self, client: ClientId) -> list[Request]:
        return list(self._clients.get(client, {}).values())

    def open_of(self, held: Assignment) -> list[Request]:
        """Return those of a worker's current requests that have not ended yet."""
        requests = map(self._open.get, held.requests)
        return [request for request in requests if request is not None]

    def tried_by(self, worker: WorkerId, held: Assignment) -> list[Request]:
        """Return those of a worker's current requests that have neither ended nor timed out."""
        return [request for request in self.open_of(held) if request.is_tried_by(worker)]

    # --- how a request begins -----------------------------------------------------------------

    def admit(self, event: RequestArrived, now: float) -> Request | None:
        """Accept the request and return it, not queued yet. Return None if it is refused."""
        limits, of_client = self.limits, self._clients.get(event.client) or {}
        reason: Reason | None = None
        if event.size_bytes > limits.max_body_bytes:
            reason = Reason.TOO_LARGE
        elif self.is_draining:
            reason = Reason.DRAINING
        elif event.once and self.once_ids.has(event):
            reason = Reason.DUPLICATE
        elif len(of_client) >= limits.client_limit:
            reason = Reason.CLIENT_LIMIT
        if reason is not None:
            self._refuse_new(event, reason, now)
            return None
        timeout_s = limits.deadline_s if event.timeout_s is None else event.timeout_s
        if timeout_s > limits.deadline_max_s:
            timeout_s = limits.deadline_max_s
        deadline = now + timeout_s
        affinity = None
        if event.key is not None:
            affinity = Affinity(event.key, may_wait=limits.sticky_wait_s != 0)
        routes = self.routes
        pools = routes.pools if routes.are_all_equal else routes.assign(event.route, affinity)
        request = Request(event, now, deadline, limits.try_timeout_s, pools, affinity)
        if not of_client:
            self._clients[event.client] = of_client
        self._open[request.id] = of_client[request.id] = request
        if event.once:
            self.once_ids.add(request)
        self.deadlines.set_deadline(request.id, deadline)
        return request

    def admit_next(self, event: RequestArrived, now: float) -> Request:
        """Accept a request for the next chunk of a stream, even during a shutdown. It gets no pool,
        because only the worker of the stream can answer."""
        limits = self.limits
        timeout_s = limits.deadline_s if event.timeout_s is None else event.timeout_s
        deadline = now + min(timeout_s, limits.deadline_max_s)
        request = Request(event, now, deadline, limits.try_timeout_s)
        self._open[request.id] = request
        self._clients.setdefault(event.client, {})[request.id] = request
        self.deadlines.set_deadline(request.id, deadline)
        return request

    def _refuse_new(self, event: RequestArrived, reason: Reason, now: float) -> None:
        refusal = Refuse(
            event.request,
            reason,
            may_have_run=reason is Reason.DUPLICATE,
            retry_after_s=retry_after_s(reason, self.limits, self.pools, len(self.queue)),
            arrived_at=now,
        )
        self.actions.append(refusal)

    # --- how a request ends -------------------------------------------------------------------

    def answer(
        self, request: Request, worker: WorkerId, reply: WorkerReply, started_at: float
    ) -> None:
        """End a request by sending a worker's reply to its client."""
        self._close(request, _ANSWERED)
        sticky = None
        if request.affinity is not None:
            declined_by = {one.worker for one in request.tried if one.why is Why.EMPTY}
            sticky = rate_answer(request.affinity, worker.slot, request.pools, declined_by)
        self.actions.append(
            Answer(
                request.id,
                worker,
                reply,
                request.attempts,
                request.tried,
                request.arrived_at,
                started_at,
                sticky,
                request.route,
            )
        )

    def give_up(self, request: Request, now: float) -> None:
        """End a request that has no worker left to try: with a 503, or with the result None if a
        handler without a return value has run it."""
        if request.done is not None:
            self.answer(request, request.done.worker, _NIL, request.done.started_at)
            return
        reason = Reason.EXHAUSTED if request.attempts else Reason.NO_WORKERS
        detail = ""
        if not request.pools and self.routes.patterns and not request.attempts:
            reason, detail = Reason.NO_ROUTE, self.routes.explain(request.route)
        self.refuse(request, reason, now, explain_last_attempt(request) or detail)

    def refuse(
        self,
        request: Request,
        reason: Reason,
        now: float,
        detail: str = "",
        retry_s: float | None = None,
    ) -> None:
        """End the request with an error for its client. A worker that is busy with it continues."""
        while request.phase is Phase.TRYING and request.worker is not None:
            self.record_failed_try(request, request.worker, Why.TIMEOUT, now)
        if reason is Reason.DEADLINE and not detail:
            detail = explain_missed_deadline(request, self.limits)
        elif request.overrun is not None:
            detail = "; ".join(filter(None, [detail, request.overrun.explain()]))
        self._close(request, Step.REFUSED)
        self.actions.append(
            Refuse(
                request.id,
                reason,
                request.attempts,
                request.tried,
                request.may_have_run,
                retry_s or retry_after_s(reason, self.limits, self.pools, len(self.queue)),
                detail,
                request.arrived_at,
            )
        )

    def drop(self, request: Request, *, is_cancelled: bool = False) -> None:
        """End the request without a reply. Its client has disconnected or cancelled it."""
        self._close(request, Step.CLIENT_GONE)
        self.actions.append(Forget(request.id, request.arrived_at, is_cancelled))

    def _close(self, request: Request, signal: Step) -> None:
        """Remove an ended request and its timers. A worker that still runs it stays busy."""
        was_trying = request.phase is _TRYING
        if not was_trying:
            if request.id in self.queue:
                self.queue.remove(request)
            self.deadlines.cancel(request.queue_alarm)
            self.deadlines.cancel(request.grace_alarm)
            if request.affinity is not None:
                self.deadlines.cancel(request.affinity.alarm)
        if request.overdue:
            self.recall_overdue(request)
        request.phase = TRANSITIONS[request.phase, signal]  # an inlined ``move``
        if request.once and not (signal is _ANSWERED or request.may_have_run or was_trying):
            self.once_ids.forget(request)
        del self._open[request.id]
        if request.strikes > 1 or request.has_hung:
            self.suspects.forget(request)
        of_client = self._clients[request.client]
        del of_client[request.id]
        if not of_client:
            del self._clients[request.client]

    def recall_overdue(self, request: Request, pools: Set[str] | None = None) -> None:
        """Stop waiting for late answers to this request, from all workers or from those of
        ``pools``. These workers are then killed like any that hang."""
        left: list[WorkerId] = []
        for worker in request.overdue:
            member = self.pools.find(worker)
            if pools is not None and member is not None and member.pool.name not in pools:
                left.append(worker)
                continue
            if member is not None and member.held is not None and member.held.alarm is not None:
                held = member.held
                self.deadlines.cancel(held.alarm)
                held.alarm = self.deadlines.set(held.reclaim_at, HangConfirmed(worker))
        request.overdue = tuple(left)

    def record_failed_try(
        self,
        request: Request,
        worker: WorkerId,
        why: Why,
        now: float,
        *,
        is_overdue: bool = False,
        is_silent: bool = False,
    ) -> None:
        """Record and report a request's failed attempt. The caller decides what happens next."""
        request.select_try(worker)
        took_s = now - request.tried_at
        request.record_failed_try(worker, why, took_s, is_overdue=is_overdue, is_silent=is_silent)
        self.actions.append(
            TryFailed(
                worker,
                request.id,
                request.attempts,
                why,
                took_s,
                request.arrived_at,
                is_overdue,
                is_beside=request.worker is not None,
            )
        )


def retry_after_s(reason: Reason, limits: Limits, pools: Pools, waiting: int) -> float | None:
    """Return how soon a new request could expect an idle worker, or None if unknown. ``waiting`` is
    the number of requests in the queue."""
    if reason is Reason.NO_WORKERS:
        return limits.grace_s
    if reason in (Reason.QUEUE_FULL, Reason.QUEUE_TIMEOUT, Reason.CLIENT_LIMIT):
        service_s = max((pool.service.mean_s for pool in pools), default=0.0)
        waits_s = (waiting + 1) * service_s / max(1, pools.serving())
        return waits_s or None
    return None
