"""Derive counters, request traces and log messages from what the balancer sees and does.

``Monitoring`` updates the counters and the traces (``traces.py``). ``what_to_log.py`` decides which
actions get a log message. ``open_attempts.py`` remembers the failed attempts of open requests.
``lane_reports.py`` reports on workers with lanes. ``record`` calls all of these, whether or not its
caller uses the messages.

Most requests are plain successes: the first attempt answers with 200, and no session key is
involved. Each of these is only stored as a tuple when it ends. The tuples are counted together, at
the latest when the counters are read or the list is full. Counting them one by one, between other
work, costs twice as much.

The input is the core's events and actions.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from balancer.config.cluster import Config
from balancer.protocol.control.balancer_protocol import Figures, TraceQuery, WorkerActivity
from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import (
    STATUS,
    AttemptFailure,
    Reason,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.protocol.wire.request_names import is_called
from balancer.router.clients.failed_requests import CRASH, EXCEPTION, TIMEOUT, FailedRequests
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.reports import log_messages
from balancer.router.reports.advice import (
    BackgroundWork,
    FailingPools,
    IdleEndpoints,
    IgnoredLimits,
    InnerCalls,
    UnreadStreams,
)
from balancer.router.reports.app_statuses import AppReply, shown_status, with_app_status
from balancer.router.reports.lane_reports import LaneReports
from balancer.router.reports.log_messages import LogMessage, has_trouble
from balancer.router.reports.open_attempts import OpenAttempts
from balancer.router.reports.statistics import Answered, Counters
from balancer.router.reports.stream_requests import StreamRequests
from balancer.router.reports.traces import AttemptTrace, RequestTrace, TraceHistory
from balancer.router.reports.what_to_log import ActionLog
from balancer.router.reports.worker_activity import Activities

UNCOUNTED_MAX = 256
NAMES_MAX = 3
"""The most requests of one worker that a log line or the status names. The rest are only
counted."""
SAME_ID_MAX = 100
"""The most traces that a query for one id returns. There can be many, because callers may give the
same id to any number of requests."""


class Monitoring:
    def __init__(
        self,
        request_name: Callable[[int], str],
        failed: FailedRequests,
        *,
        method_and_path: Callable[[int], str] | None = None,
        find_worker: Callable[[WorkerId], object] = lambda worker: worker,
        is_endpoint: Callable[[str], bool] = lambda slot: False,
    ) -> None:
        """Start with empty counters and traces.

        ``method_and_path`` returns the HTTP method and path of a request. It is given only if the
        cluster serves a web application, whose answers are then counted by their HTTP status.
        ``find_worker`` returns the scheduler's record of a worker, or None if the worker is lost.
        ``is_endpoint`` returns True for the name of a worker that the launcher has not started.
        """
        self._request_name = request_name
        self._failed = failed
        self._left_in: dict[tuple[str, int], RequestId] = {}
        """The latest request whose caller has left during its run, for each slot and lane."""
        self._method_and_path = method_and_path
        self._has_lanes = False
        """True once a worker with lanes has been ready. Until then, ``record`` skips the reports on
        lanes, so that they cost other clusters nothing."""
        self._streams = StreamRequests(find_worker)
        self._open_streams = self._streams.by_worker
        self.unread_streams = UnreadStreams(self._open_streams, request_name)
        self._activities = Activities(self._open_streams, self.names)
        self._background_work = BackgroundWork()
        self._uncounted: list[Answered] = []
        """The requests that have succeeded at the first attempt, and are not counted yet."""
        self._counters = Counters()
        self._cut_off_routes: list[str | None] = []
        """One entry for each request that had begun to run, but was answered with an error because
        the shutdown ran out of time. The entry is the request's route, which tells HTTP requests
        for a web application from other calls."""
        self._traces = TraceHistory(request_name, method_and_path)
        self._attempts = OpenAttempts()
        self._lanes = LaneReports(
            find_worker=find_worker,
            names=self.names,
            streams=self._open_streams,
            activities=self._activities,
            attempts=self._attempts,
            counters=self._counters,
            fix_for_long_jobs=lambda slot: self.log.fix_for_long_jobs(slot),
            config=lambda: self.log.config,
        )
        self._ignored_limits = IgnoredLimits()
        self._failing_pools = FailingPools(self._counters)
        self._idle_endpoints = IdleEndpoints()
        self.inner_calls = InnerCalls(self._streams.id_of)
        self.log: ActionLog = ActionLog(
            request_name=request_name,
            names=self.names,
            method_and_path=method_and_path,
            attempts=self._attempts,
            lanes=self._lanes,
            inner_calls=self.inner_calls,
            is_endpoint=is_endpoint,
        )

    def configure(self, config: Config) -> None:
        """Apply the settings that a reload can change."""
        self.log.config = config
        self._count()
        self._counters.has_pools_behind_app = bool(config.pools_behind_app)
        self._ignored_limits.configure(config)

    def record(
        self, now: float, event: ev.Event | None, actions: Sequence[act.Action]
    ) -> list[LogMessage]:
        """Update counters and traces with an event and the balancer's reactions to it, and return
        the log messages. ``event`` is None if a timer caused the reactions."""
        messages: list[LogMessage] = []
        ignored = self._ignored_limits
        is_rare = False
        # This runs for every event, and comparing types is quicker than a ``match`` statement.
        if type(event) is ev.ReplyArrived:
            pass  # a reply is counted by the actions that follow from it
        elif type(event) is ev.RequestArrived:
            self._counters.requests += 1
            if event.timeout_s is not None and event.timeout_s > ignored.timeout_max_s:
                messages += ignored.about_timeout(event.timeout_s)
        elif type(event) is ev.RequestsArrived:
            self._counters.requests += len(event.arrivals)
            for arrival in event.arrivals:
                if arrival.timeout_s is not None and arrival.timeout_s > ignored.timeout_max_s:
                    messages += ignored.about_timeout(arrival.timeout_s)
        elif type(event) is not ev.BatchReplied:
            is_rare = True
            self._count_event(event)
            if type(event) is ev.WorkerReady:
                ignored.set_tasks(event.worker.slot, event.task_timeouts_s)
                messages += ignored.about_tasks()
        if self._method_and_path is not None:
            actions = [with_app_status(one) if type(one) is act.Answer else one for one in actions]
        if self._has_lanes:
            messages += self._lanes.record(now, event, actions)
        if is_rare and type(event) is ev.IdleAnswered:
            messages += self._background_work.messages(event)
        if self._open_streams or (is_rare and type(event) in (ev.ChunkArrived, ev.ChunkAsked)):
            actions = self._streams.join(now, event, actions)
            if self._streams.ended:
                self._settle_ended_streams(actions)
            if self._left_in and type(event) is ev.ChunkArrived:
                self._release_left(event.worker)  # The core drops such a chunk without an action.
        uncounted = self._uncounted
        for number, action in enumerate(actions):
            # Almost every action is a plain successful answer, a first attempt or a batch. These
            # three are handled here directly, and usually produce no log message.
            if (
                type(action) is act.Answer
                and action.reply.status == 200
                and type(action.reply) is not AppReply
                and not action.tried
                and action.sticky is None
            ):
                uncounted.append(
                    (
                        action.request,
                        action.worker,
                        action.arrived_at,
                        action.started_at,
                        now,
                        action.route,
                    )
                )
                if self.log.config.access_log:
                    messages.append(self.log.reply_message(now, action, is_logged=True))
            elif type(action) is act.Forward and action.attempt == 1:
                self._counters.first_attempts += 1
            elif type(action) is act.ForwardBatch:
                self._count_batch(action.forwards)
            else:
                messages += self._record_action(now, action, actions[number + 1 :])
        if len(uncounted) >= UNCOUNTED_MAX:
            self._count()
        return messages

    def _count_event(self, event: ev.Event | None) -> None:
        match event:
            case ev.RequestUnreadable():
                self._counters.requests += 1
            case ev.SlotAdded(slot, pool) | ev.SlotSpare(slot, pool):
                self._counters.add(slot, pool)
            case ev.WorkerReady() if event.lanes > 1:
                self._has_lanes = True

    def _count_batch(self, batch: Sequence[act.Forward]) -> None:
        totals = self._counters.totals
        first_attempts = [one.attempt for one in batch].count(1)
        self._counters.first_attempts += first_attempts
        totals["batches"] += 1
        totals["batched"] += len(batch)
        totals["failovers"] += len(batch) - first_attempts

    def _count(self) -> None:
        """Add the successful requests collected since the last call to counters and traces."""
        if self._uncounted:
            self._counters.count_answers(self._uncounted)
            self._traces.keep_answers(self._uncounted)
            self._uncounted.clear()

    # --- the rarer actions ------------------------------------------------------------------------

    def _record_action(
        self, now: float, action: act.Action, following: Sequence[act.Action]
    ) -> list[LogMessage]:
        """Count and trace an action, and return its log messages. The messages depend on the
        earlier attempts of the action's request. So if the action ends the request, these attempts
        are forgotten only after the messages have been created."""
        if type(action) is act.Forward:
            self._counters.totals["failovers"] += 1
            return []
        self._count_action(now, action)
        self._keep_if_failed(action)
        messages = self.log.messages(now, action, following)
        if type(action) is act.Refuse and action.request in self._failed:
            messages = [*map(log_messages.as_kept, messages)]
        if type(action) is act.Answer:
            if action.reply.status != 200:
                messages += self._failing_pools.messages(now, action)
        else:
            messages += self.log.advice_on_batch(now, action, following)
        if type(action) is act.Answer or type(action) is act.Refuse or type(action) is act.Forget:
            self._attempts.forget(action.request)
        return messages

    def _settle_ended_streams(self, actions: Sequence[act.Action]) -> None:
        for action in actions:
            if type(action) is not act.Answer or action.reply.status != 200:
                self._keep_if_failed(action)
        for request in self._streams.ended:
            self._failed.release(request)

    def _release_left(self, worker: WorkerId) -> None:
        if (request := self._left_in.pop((worker.slot, worker.lane), None)) is not None:
            self._failed.release(request)

    def _keep_if_failed(self, action: act.Action) -> None:
        match action:
            case act.AttemptFailed(worker, request, why=AttemptFailure.DIED):
                self._failed.keep(request, CRASH, worker.slot)
            case act.AttemptFailed(worker, request, why=AttemptFailure.TIMEOUT):
                self._failed.keep(request, TIMEOUT, worker.slot)
            case act.Kill(worker, requests, is_unneeded=False) | act.Cancel(
                worker, requests, is_unneeded=False
            ):
                self.keep_failed(requests, TIMEOUT, worker.slot)
            case act.Answer(request, worker, WorkerReply(status=500)) | act.ReplyDropped(
                worker, request, status=500
            ):
                self.keep_failed([request], EXCEPTION, worker.slot)
            case act.Kill(worker) | act.Cancel(worker):
                self._release_left(worker)
            case act.Forget(request, unfinished=attempts):
                self._left_in |= {(one.worker.slot, one.worker.lane): request for one in attempts}
            case act.Answer(request) | act.Refuse(request) | act.ReplyDropped(_, request):
                self._failed.release(self._streams.id_of(request))

    def keep_failed(self, requests: Sequence[RequestId], failure: str, slot: str) -> None:
        """Keep the requests of a worker for ``replay``, also those whose callers have left."""
        for request in requests:
            self._failed.keep(self._streams.id_of(request), failure, slot)

    def _count_action(self, now: float, action: act.Action) -> None:
        match action:
            case act.Answer():
                self._count_reply(now, action)
            case act.AttemptFailed():
                self._attempts.add_failure(now, action)
                is_follower = self._attempts.is_follower(action.request)
                self._count()
                self._counters.count_failed_attempt(action, now, is_follower=is_follower)
            case act.Refuse():
                self._count_refusal(now, action)
            case act.Hedge():
                self._attempts.add_hedge(now, action)
                self._count()
                self._counters.count_hedge(action, now)
            case act.Ejected(after_errors=False):
                self._counters.totals["ejections"] += 1
            case act.ReplyDropped():
                self._count()
                self._counters.worker(action.worker.slot).record_busy(action.started_at, now)
                self._counters.totals["late_replies"] += 1
            case act.Forget(request, _, is_cancelled):
                self._counters.totals["clients_gone"] += 1
                attempts = self._attempts.all_of(request, action.unfinished, now)
                state = "cancelled" if is_cancelled else "gone"
                times = action.arrived_at, now
                trace = RequestTrace(request, state, *times, attempts, route=action.route)
                self._traces.keep(trace)

    def _count_reply(self, now: float, action: act.Answer) -> None:
        """Count and trace a reply that is not a plain success: its status is not 200, it follows
        failed attempts, or its request has a key that ties it to one worker."""
        self._count()
        self._counters.count_answer(action, now)
        request = action.request
        slot = action.worker.slot
        reply = action.reply
        reason = log_messages.reason_of(reply)
        error = log_messages.shortened(reply.error)
        ended = "error" if reply.status >= 300 else "answer"
        last = AttemptTrace(slot, action.attempt, action.started_at, now, ended)
        attempts = (*self._attempts.all_of(request, action.unfinished, now), last)
        end = shown_status(reply), reason, error, action.sticky, action.route
        trace = RequestTrace(request, "answered", action.arrived_at, now, attempts, *end)
        self._traces.keep(trace, is_troubled=bool(reason) or has_trouble(action))

    def _count_refusal(self, now: float, action: act.Refuse) -> None:
        status = STATUS[action.reason]
        reason = action.reason.value
        self._counters.count_refusal(status, reason, now - action.arrived_at, action.route)
        if action.reason is Reason.DRAINING and action.may_have_run:
            self._cut_off_routes.append(action.route)
        request = action.request
        attempts = self._attempts.all_of(request, action.unfinished, now)
        end = status, reason, "", None, action.route
        self._traces.keep(RequestTrace(request, "refused", action.arrived_at, now, attempts, *end))

    # --- queries ----------------------------------------------------------------------------------

    def snapshot(self, dispatcher: Dispatcher, now: float) -> Figures:
        """Return the balancer's part of ``status --json``."""
        self._count()
        queue = dispatcher.queue
        totals = self._counters.snapshot()
        spent, allowed = dispatcher.retry_budget(now)
        return {
            "workers": {
                slot: {**self._current_work(dispatcher, slot, now), **counters.snapshot()}
                for slot, counters in self._counters.workers.items()
            },
            "pools": self._counters.pools(),
            "queue": {"length": len(queue), "bytes": queue.size_bytes},
            "totals": {
                **totals,
                "open": dispatcher.open_requests + self._streams.count_awaiting_clients(),
                "retry_budget": {"spent": spent, "allowed": allowed},
            },
            "draining": dispatcher.is_draining,
        }

    def _current_work(self, dispatcher: Dispatcher, slot: str, now: float) -> WorkerActivity:
        """Describe what a worker is doing now, for the status. Empty for a removed worker."""
        worker = dispatcher.pools.current(slot)
        return {} if worker is None else self._activities.describe(worker, now)

    def advice(self, dispatcher: Dispatcher, now: float) -> list[LogMessage]:
        """Return the hints for the log about pools whose setup makes requests wait or fail.

        A pool gets a hint, at most once a minute, if streams occupy all its workers, or if its
        workers all wait for calls to that same pool. A pool of separately started workers
        (endpoints) gets a single hint if it is idle while requests wait for an earlier pool.
        """
        messages = self._lanes.advice(dispatcher, now) + self.inner_calls.advice(dispatcher, now)
        # A handler's own time limit (``@task(try_timeout=…)``) is compared with its pool's limits
        # when a worker becomes ready. Compare them here too, because reloading the configuration
        # may lower the pool's limits without starting a worker.
        messages += self._ignored_limits.about_tasks()
        return messages + self._idle_endpoints.advice(dispatcher)

    def cut_off_by_stop(self) -> list[LogMessage]:
        """Return a warning if the shutdown has reached its time limit and cut off requests. Call
        this at the end of the shutdown. Streams that are still open then count as cut off too: they
        were waiting for their clients to ask for the next chunk."""
        routes = self._cut_off_routes + [one.first.route for one in self._open_streams.values()]
        responses = routes.count(APP_ROUTE)
        return [log_messages.out_of_time(responses, len(routes) - responses)] if routes else []

    def names(self, requests: Sequence[RequestId]) -> str | None:
        """Return the names of a worker's requests as one text for the log, or None if there are no
        requests. If there are many, as in a batch, name the first few and count the rest."""
        names = [self._request_name(self._streams.id_of(one)) for one in requests[:NAMES_MAX]]
        if len(requests) > NAMES_MAX:
            names.append(f"{len(requests) - NAMES_MAX} more")
        return ", ".join(names) or None

    def trace(
        self, dispatcher: Dispatcher, query: TraceQuery, now: float, date_s: float
    ) -> list[dict[str, Any]]:
        """Return the traces that ``query`` asks for, as JSON fields.

        A query has either ``request``, the id to look for, or ``last``, the number of latest
        requests. With ``last`` and ``troubled``, only requests count that ended with an error, were
        dropped by their client, or had a failed attempt other than an empty reply or a hedge.
        ``now`` is a time of the monotonic clock, and ``date_s`` the same moment in seconds since
        1970.
        """
        self._count()
        if "request" in query:
            name = query["request"]
            found = [*self._traces.named(name), *self._open_trace(dispatcher, name)][-SAME_ID_MAX:]
        else:
            found = self._traces.latest(query["last"], is_troubled=query["troubled"])
        return [
            self._traces.to_json(trace, dispatcher.pools_for(trace.route), now, date_s)
            | ({"is_kept": True} if trace.request in self._failed else {})
            for trace in found
        ]

    def _open_trace(self, dispatcher: Dispatcher, name: str) -> Iterator[RequestTrace]:
        """Yield the traces so far of the open streams and requests that have this name."""
        for stream in self._open_streams.values():
            first = stream.first
            if is_called(self._request_name(first.request), name):
                attempts = self._attempts.all_of(first.request, stream.unfinished, None)
                yield RequestTrace(
                    first.request, "open", first.arrived_at, None, attempts, route=first.route
                )
        for request in dispatcher.requests():
            if is_called(self._request_name(request.id), name):
                attempts = self._attempts.all_of(request.id, request.runs.unfinished(), None)
                route = request.arrival.route
                yield RequestTrace(
                    request.id, "open", request.arrived_at, None, attempts, route=route
                )
