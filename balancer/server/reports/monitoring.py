"""Derive counters, request traces and log messages from what the balancer sees and does.

A successful request is stored as one tuple when it ends. These tuples are counted in groups, when
the counters are read or the list is full. Counting them one by one, between other work, costs twice
as much.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from balancer.control.balancer_protocol import Figures, TraceQuery, WorkerActivity
from balancer.core.dispatcher import Dispatcher
from balancer.core.events import (
    STATUS,
    Action,
    Answer,
    BatchReplied,
    Cancel,
    ChunkArrived,
    ChunkAsked,
    CloseStream,
    Ejected,
    Event,
    Forget,
    Forward,
    ForwardBatch,
    Hedge,
    IdleAnswered,
    Readmitted,
    Reason,
    Refuse,
    Replace,
    ReplyArrived,
    ReplyDropped,
    RequestArrived,
    RequestId,
    RequestsArrived,
    RequestUnreadable,
    SlotAdded,
    SlotSpare,
    Spoilt,
    StreamArrived,
    StreamKept,
    TryFailed,
    Why,
    WorkerBlocked,
    WorkerId,
    WorkerReady,
    WorkerUnblocked,
)
from balancer.core.pools.pool import Member
from balancer.core.pools.worker_states import State
from balancer.net.log_throttle import LogThrottle
from balancer.server.reports import concurrency_messages, log_messages
from balancer.server.reports.app_statuses import AppReply, shown_status, with_app_status
from balancer.server.reports.background_work import BackgroundWork
from balancer.server.reports.log_messages import (
    UNLOGGED_REFUSALS,
    LogMessage,
    Throttle,
    has_trouble,
)
from balancer.server.reports.statistics import Answered, Counters
from balancer.server.reports.stream_requests import StreamRequests
from balancer.server.reports.traces import AttemptTrace, RequestTrace, TraceHistory, continued
from balancer.server.reports.worker_activity import Activities
from balancer.wire.request_names import is_called

UNCOUNTED_MAX = 256
NAMES_MAX = 3
"""At most this many of a worker's requests are listed by id."""
SAME_ID_MAX = 100
"""At most this many traces are returned for one id, which callers may repeat."""
_OF_WHOLE_BATCH = {Why.DIED, Why.TIMEOUT, Why.UNDELIVERED}
"""Failures that hit all requests of a worker at once."""


class Monitoring:
    def __init__(
        self,
        request_name: Callable[[int], str],
        *,
        has_access_log: bool = False,
        method_and_path: Callable[[int], str] | None = None,
        find_worker: Callable[[WorkerId], object] = lambda worker: worker,
    ) -> None:
        """Observe requests. With ``has_access_log``, every completed request is logged.
        ``method_and_path`` is given for a web application, whose answers then count by their HTTP
        status. ``find_worker`` returns None for a worker that the core has lost."""
        self.is_watched = False
        """Events have subscribers, which also get messages that are not logged."""
        self.has_access_log = has_access_log
        self._request_name = request_name
        self._method_and_path = method_and_path
        self._failed: dict[RequestId, tuple[AttemptTrace, ...]] = {}
        """The failed attempts of open requests."""
        self._last_failed_at = 0.0
        self._last_failures: set[tuple[str, int, Why]] = set()
        """The processes in which attempts have failed at that instant, and why."""
        self._followers: set[RequestId] = set()
        """Open requests whose latest attempt failed together with that of an earlier one."""
        self._lane_followers: set[RequestId] = set()
        """Those of them that ran in a lane. They may be thousands, so the log only counts them."""
        self._has_lanes = False
        """True once a worker with lanes was ready. Until then, nothing looks for them."""
        self._find_worker = find_worker
        self._streams = StreamRequests(find_worker)
        self._open_streams = self._streams.by_worker
        self._activities = Activities(self._open_streams, self.names)
        self._background_work = BackgroundWork()
        self._uncounted: list[Answered] = []
        self._counters = Counters()
        self._traces = TraceHistory(request_name, method_and_path)
        self._throttle = Throttle()
        self._watched_throttle = Throttle()
        self._once_a_minute = LogThrottle()
        self._stream_notes = LogThrottle()

    def record(
        self, now: float, event: Event | None, actions: Sequence[Action]
    ) -> list[LogMessage]:
        """Update counters and traces with an event and the balancer's reactions to it, and return
        the log messages. ``event`` is None if a timer caused the reactions."""
        if type(event) is RequestArrived or type(event) is StreamArrived:  # quicker than a pattern
            self._counters.requests += 1
        elif type(event) is RequestsArrived:
            self._counters.requests += len(event.arrivals)
        elif type(event) is not ReplyArrived and type(event) is not BatchReplied:
            self._count_event(event)
        if self._method_and_path is not None:
            actions = [with_app_status(one) if type(one) is Answer else one for one in actions]
        messages = self._record_lanes(now, event, actions) if self._has_lanes else []
        if type(event) is IdleAnswered:
            messages += self._background_work.messages(event)
        if self._open_streams or type(event) is ChunkArrived or type(event) is ChunkAsked:
            actions = self._streams.join(now, event, actions)
        uncounted = self._uncounted
        for number, action in enumerate(actions):
            # Almost all actions are of these three kinds, which are usually not logged.
            if (
                type(action) is Answer
                and action.reply.status == 200
                and type(action.reply) is not AppReply
                and not action.tried
                and action.sticky is None
            ):
                request = action.request
                worker = action.worker
                since = action.arrived_at
                uncounted.append((request, worker, since, action.started_at, now, action.route))
                if self.has_access_log:
                    messages.append(self._reply_message(now, action, is_logged=True))
            elif type(action) is Forward and action.attempt == 1:
                self._counters.first_tries += 1
            elif type(action) is ForwardBatch:
                self._count_batch(action.tries)
            else:
                following = actions[number + 1 :]
                messages += self._throttled(now, self._record_action(now, action, following))
        if len(uncounted) >= UNCOUNTED_MAX:
            self._count()
        return messages

    def _count_event(self, event: Event | None) -> None:
        match event:
            case RequestUnreadable():
                self._counters.requests += 1
            case SlotAdded(slot, pool) | SlotSpare(slot, pool):
                self._counters.add(slot, pool)
            case WorkerReady() if event.lanes > 1:
                self._has_lanes = True

    def _count_batch(self, batch: Sequence[Forward]) -> None:
        totals = self._counters.totals
        first_tries = [one.attempt for one in batch].count(1)
        self._counters.first_tries += first_tries
        totals["batches"] += 1
        totals["batched"] += len(batch)
        totals["failovers"] += len(batch) - first_tries

    def _count(self) -> None:
        """Add the successful requests collected since the last call to counters and traces."""
        if self._uncounted:
            self._counters.count_answers(self._uncounted)
            self._traces.keep_answers(self._uncounted)
            self._uncounted.clear()

    # --- workers with lanes -----------------------------------------------------------------------

    def _record_lanes(
        self, now: float, event: Event | None, actions: Sequence[Action]
    ) -> list[LogMessage]:
        """Count the busy time of workers with lanes, and return the messages about their
        processes."""
        messages: list[LogMessage] = []
        for action in actions:
            if type(action) is Answer or type(action) is ReplyDropped:
                self._count_busy_lane(action.worker, action.started_at, now)
            elif type(action) is TryFailed:
                self._count_busy_lane(action.worker, now - action.took_s, now)
            elif type(action) is CloseStream and isinstance(event, ChunkAsked | StreamKept):
                # The client wants more, so the core has ended the stream for its worker's sake.
                messages += self._record_ended_stream(action.worker, now)
        if type(event) is WorkerBlocked and (process := self._process_with_lanes(event.worker)):
            held = [one.held for one in process.at_work() if one.worker.lane == event.lane]
            blocker = self.names([id for one in held if one for id in one.requests])
            messages.append(concurrency_messages.blocked(event, blocker))
        elif type(event) is WorkerUnblocked and self._process_with_lanes(event.worker):
            messages.append(concurrency_messages.unblocked(event.worker.slot))
        return messages

    def _record_ended_stream(self, lane: WorkerId, now: float) -> Iterator[LogMessage]:
        """Yield one message for all streams of a process that is to stop, not one for each."""
        if lane in self._open_streams:
            self._lane_followers.add(self._open_streams[lane].first.request)
        if self._stream_notes.allows(f"ended in {lane.slot} {lane.incarnation}", now):
            yield concurrency_messages.streams_ended(lane.slot)

    def _count_busy_lane(self, lane: WorkerId, started_at: float, now: float) -> None:
        """Count an attempt in a lane as busy time, and with it the time that the oldest request
        of the process has run so far. Overlaps count once only if no older time is added later."""
        if not lane.lane:
            return
        process = self._process_with_lanes(lane)
        if process is not None and process.lanes is not None and process.lanes.running:
            oldest = next(iter(process.lanes.running))
            started_at = min(started_at, self._activities.started_at(oldest))
        self._counters.worker(lane.slot).record_busy(started_at, now)

    def _process_with_lanes(self, worker: WorkerId) -> Member | None:
        found = self._find_worker(worker)
        if isinstance(found, Member) and found.process.lanes is not None:
            return found.process
        return None

    def _is_blocked(self, worker: WorkerId) -> bool:
        process = self._process_with_lanes(worker)
        return process is not None and process.lanes is not None and process.lanes.is_blocked

    def _ignores_cancel(self, worker: WorkerId) -> bool:
        process = self._process_with_lanes(worker)
        return process is not None and any(
            lane.state is State.CANCELLED for lane in process.at_work()
        )

    def advice(self, dispatcher: Dispatcher, now: float) -> Iterator[LogMessage]:
        """Yield a message for each pool whose requests wait only for streams, once a minute."""
        if self._open_streams:
            for pool in self._activities.pools_held_by_streams(dispatcher, now):
                if self._stream_notes.allows(f"hold {pool.name}", now):
                    yield concurrency_messages.held_by_streams(pool)

    # --- log messages -----------------------------------------------------------------------------

    def _throttled(self, now: float, messages: Iterator[LogMessage]) -> Iterator[LogMessage]:
        for message in messages:
            if message.is_logged and self.has_access_log:
                yield message
                continue
            throttle = self._throttle if message.is_logged else self._watched_throttle
            suppressed = throttle.admit(now)
            if suppressed:
                yield log_messages.suppressed(suppressed, is_logged=message.is_logged)
            if suppressed is not None:
                yield message

    def last_lines(self) -> Iterator[LogMessage]:
        """Return the final log lines at shutdown: how many messages the rate limit dropped."""
        for throttle, is_logged in ((self._throttle, True), (self._watched_throttle, False)):
            suppressed = throttle.take_suppressed()
            if suppressed:
                yield log_messages.suppressed(suppressed, is_logged=is_logged)

    def _record_action(
        self, now: float, action: Action, following: Sequence[Action]
    ) -> Iterator[LogMessage]:
        totals = self._counters.totals
        match action:
            case Forward():
                totals["failovers"] += 1
            case Hedge():
                self._record_hedge(now, action)
            case TryFailed():
                is_follower = self._record_failed_try(now, action)
                is_logged = action.why is not Why.EMPTY
                if (is_logged or self.is_watched) and action.request not in self._lane_followers:
                    name = self._request_name(action.request)
                    message = log_messages.failed_try(name, action, following, is_logged=is_logged)
                    message = self._with_path(message, action.request)
                    neighbours = _count_neighbours(action, following)
                    message = concurrency_messages.with_neighbours(message, neighbours)
                    yield _as_repeat(message) if is_follower else message
            case Answer():
                is_follower = action.request in self._followers and action.reply.status == 200
                is_counted = is_follower and action.request in self._lane_followers
                self._record_reply(now, action)
                is_logged = (has_trouble(action) and not is_counted) or self.has_access_log
                if is_logged or self.is_watched:
                    message = self._reply_message(now, action, is_logged=is_logged)
                    yield _as_repeat(message) if is_follower else message
            case Refuse():
                is_logged = self.has_access_log or self._is_news(action, now)
                self._record_refusal(now, action)
                if is_logged or self.is_watched:
                    name = self._request_name(action.request)
                    took_s = now - action.arrived_at
                    message = log_messages.refused(name, action, took_s, is_logged=is_logged)
                    yield self._with_path(message, action.request)
                if action.is_overload and self._once_a_minute.allows("overload", now):
                    yield log_messages.overloaded()
            case Cancel(_, requests, is_unneeded=False, is_blocked=False):
                yield concurrency_messages.cancelled(action, self.names(requests) or "")
            case Replace(worker) if self._is_blocked(worker):
                yield concurrency_messages.still_blocked(worker.slot)
            case Replace(worker, requests) if self._ignores_cancel(worker):
                yield concurrency_messages.not_cancelled(worker.slot, self.names(requests) or "")
            case Replace(worker, requests):
                yield log_messages.overtime(worker.slot, self.names(requests) or "")
            case Spoilt():
                yield log_messages.spoilt(action)
            case Ejected(after_errors=False):
                totals["ejections"] += 1
                yield log_messages.ejected(action)
            case Readmitted(after_errors=False):
                yield log_messages.readmitted(action)
            case ReplyDropped():
                self._count()
                self._counters.worker(action.worker.slot).record_busy(action.started_at, now)
                totals["late_replies"] += 1
            case Forget(request, _, is_cancelled):
                totals["clients_gone"] += 1
                tries = self._take_failed(request)
                state = "cancelled" if is_cancelled else "gone"
                self._traces.keep(RequestTrace(request, state, action.arrived_at, now, tries))
                if self.has_access_log:
                    name = self._request_name(request)
                    took_s = now - action.arrived_at
                    message = log_messages.dropped(name, took_s, is_cancelled=is_cancelled)
                    yield self._with_path(message, request)

    def _is_news(self, refusal: Refuse, now: float) -> bool:
        """Return True if the log has this refusal without ``access_log``. In an outage, every
        request gets the same one."""
        if refusal.reason is Reason.NO_WORKERS:
            return self._once_a_minute.allows("no workers", now)
        if refusal.reason is Reason.STREAM_OVER and refusal.request in self._lane_followers:
            return False
        return refusal.reason not in UNLOGGED_REFUSALS

    def _reply_message(self, now: float, action: Answer, *, is_logged: bool) -> LogMessage:
        name = self._request_name(action.request)
        took_s = now - action.arrived_at
        message = log_messages.answered(name, action, took_s, is_logged=is_logged)
        return self._with_path(message, action.request)

    def _with_path(self, message: LogMessage, request: RequestId) -> LogMessage:
        """Add the method and the path to a message about a request for a web application."""
        http = self._method_and_path(request) if self._method_and_path is not None else ""
        if not http:
            return message
        fields = {**message.fields, "http": http}
        return replace(message, text=f"{message.text} ({http})", fields=fields)

    def _record_reply(self, now: float, action: Answer) -> None:
        """Count and trace a reply that is an error, follows failures, or has a routing key."""
        self._count()
        self._counters.count_answer(action, now)
        request = action.request
        slot = action.worker.slot
        reply = action.reply
        reason = log_messages.reason_of(reply)
        error = log_messages.shortened(reply.error)
        ended = "error" if reply.status >= 300 else "answer"
        last = AttemptTrace(slot, action.attempts, action.started_at, now, ended)
        tries = continued(self._take_failed(request), last)
        end = shown_status(reply), reason, error, action.sticky, action.route
        trace = RequestTrace(request, "answered", action.arrived_at, now, tries, *end)
        self._traces.keep(trace, is_troubled=bool(reason) or has_trouble(action))

    def _take_failed(self, request: RequestId) -> tuple[AttemptTrace, ...]:
        """Return the failed attempts of a request that ends, and forget them."""
        self._followers.discard(request)
        self._lane_followers.discard(request)
        return self._failed.pop(request, ())

    def _record_failed_try(self, now: float, action: TryFailed) -> bool:
        """Record a failed attempt. Return True if it repeats that of another request of the
        same process."""
        if now != self._last_failed_at:
            self._last_failed_at = now
            self._last_failures.clear()
        failure = action.worker.slot, action.worker.incarnation, action.why
        is_follower = failure in self._last_failures and action.why in _OF_WHOLE_BATCH
        self._last_failures.add(failure)
        self._followers.discard(action.request)
        self._lane_followers.discard(action.request)
        if is_follower:
            self._followers.add(action.request)
        if is_follower and action.worker.lane:
            self._lane_followers.add(action.request)
        self._count()
        self._counters.count_failed_try(action, now, is_follower=is_follower)
        slot = action.worker.slot
        started_at = now - action.took_s
        failed = AttemptTrace(slot, action.attempt, started_at, now, action.why.value)
        self._failed[action.request] = continued(self._failed.get(action.request, ()), failed)
        return is_follower

    def _record_hedge(self, now: float, action: Hedge) -> None:
        self._count()
        self._counters.count_hedge(action, now)
        slot = action.slow_worker.slot
        forward = action.forward
        started_at = now - action.slow_s
        slow = AttemptTrace(slot, forward.attempt - 1, started_at, now, Why.HEDGED.value)
        self._failed[forward.request] = (*self._failed.get(forward.request, ()), slow)

    def _record_refusal(self, now: float, action: Refuse) -> None:
        status = STATUS[action.reason]
        reason = action.reason.value
        self._counters.count_refusal(status, reason, now - action.arrived_at)
        request = action.request
        tries = self._take_failed(action.request)
        self._traces.keep(
            RequestTrace(request, "refused", action.arrived_at, now, tries, status, reason)
        )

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
        member = dispatcher.pools.current(slot)
        return {} if member is None else self._activities.describe(member, now)

    def names(self, requests: Sequence[RequestId]) -> str | None:
        """Return the ids of a worker's requests as text. Of a batch, name the first few and count
        the rest."""
        names = [self._request_name(self._streams.id_of(one)) for one in requests[:NAMES_MAX]]
        if len(requests) > NAMES_MAX:
            names.append(f"{len(requests) - NAMES_MAX} more")
        return ", ".join(names) or None

    def trace(
        self, dispatcher: Dispatcher, query: TraceQuery, now: float, date_s: float
    ) -> list[dict[str, Any]]:
        """Return traces: of the ``request`` with that id, or else of the ``last`` requests. With
        ``troubled``, return only requests that had a failed attempt or were refused. ``date_s`` is
        ``now`` in seconds since 1970."""
        self._count()
        if "request" in query:
            name = query["request"]
            found = [*self._traces.named(name), *self._open_trace(dispatcher, name)][-SAME_ID_MAX:]
        else:
            found = self._traces.latest(query["last"], is_troubled=query["troubled"])
        to_json = self._traces.to_json
        return [to_json(trace, dispatcher.pools_for(trace.route), now, date_s) for trace in found]

    def _open_trace(self, dispatcher: Dispatcher, name: str) -> Iterator[RequestTrace]:
        for stream in self._open_streams.values():
            first = stream.first
            if is_called(self._request_name(first.request), name):
                chunk = AttemptTrace(
                    first.worker.slot, first.attempts, first.started_at, None, "running"
                )
                attempts = (*self._failed.get(first.request, ()), chunk)
                yield RequestTrace(first.request, "open", first.arrived_at, None, attempts)
        for request in dispatcher.requests():
            if is_called(self._request_name(request.id), name):
                tries = [*self._failed.get(request.id, ())]
                running = (
                    AttemptTrace(
                        member.slot, len(tries) + 1, member.held.terms.started_at, None, "running"
                    )
                    for process in dispatcher.pools.members()
                    for member in process.at_work()
                    if member.held is not None
                    and request.id in member.held.requests
                    and member.state not in (State.OVERDUE, State.CANCELLED)
                )
                yield RequestTrace(request.id, "open", request.arrived_at, None, (*tries, *running))


def _count_neighbours(failed: TryFailed, following: Sequence[Action]) -> int:
    """Return how many other lanes of the process fail at once, and for the same reason."""
    if not failed.worker.lane or failed.why not in _OF_WHOLE_BATCH:
        return 0
    alike = [one for one in following if type(one) is TryFailed and one.why is failed.why]
    return [one.worker[:2] for one in alike].count(failed.worker[:2])


def _as_repeat(message: LogMessage) -> LogMessage:
    """Mark a log message as a repetition of the one for the first request of the same batch."""
    return replace(message, fields={**message.fields, "is_repeat": True})
