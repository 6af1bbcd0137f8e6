"""Handle the reply of a worker to one request or to a batch. That takes four steps:

1. The worker is free again, and the pool records how long it took.
2. The worker is judged. After too many invalid replies or errors it gets no requests for a while.
3. Each request gets its reply. An answer goes to the client, and anything else fails the attempt.
4. The worker gets its next requests.

A reply is *late* if its attempt has timed out. A late answer still counts if its request is open.
"""

from balancer.core.core_state import CoreState
from balancer.core.events import (
    BatchReplied,
    Outcome,
    ReplyArrived,
    ReplyDropped,
    RetryLater,
    Why,
    WorkerReply,
)
from balancer.core.health.failing_workers import FailingWorkers
from balancer.core.health.worker_ejection import eject_if_bad, record_end, update_record
from balancer.core.outcomes.failover_and_retry import Failover
from balancer.core.outcomes.workers import Workers
from balancer.core.pool_settings import Policy
from balancer.core.pools.assignment import Assignment
from balancer.core.pools.policies import record_speed
from balancer.core.pools.pool import Member
from balancer.core.pools.worker_states import Signal, State
from balancer.core.requests.failed_attempts import record_not_begun, record_returned_none
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.scheduler import Scheduler
from balancer.core.scheduling.worker_choice import pools_with_same_work

_FAILURES = {
    Outcome.EMPTY: Why.EMPTY,
    Outcome.NOTHING: Why.EMPTY,
    Outcome.DONE: Why.EMPTY,
    Outcome.GARBLED: Why.GARBLED,
}
_RETURNED_NONE = {Outcome.NOTHING, Outcome.DONE}
_GARBLED = WorkerReply(Outcome.GARBLED)
_SUCCESS = WorkerReply(Outcome.ANSWER)

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_DOWN = State.DOWN
_OVERDUE = State.OVERDUE
_CANCELLED = State.CANCELLED
_REPLIED = Signal.REPLIED
_ANSWER = Outcome.ANSWER
_FASTEST = Policy.FASTEST


class Replies:
    """Passes the replies of workers to their requests, and gives the workers new ones."""

    def __init__(
        self,
        core: CoreState,
        requests: Requests,
        scheduler: Scheduler,
        failover: Failover,
        workers: Workers,
        failing: FailingWorkers,
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._failover = failover
        self._workers = workers
        self._failing = failing

    def on_reply(self, event: ReplyArrived, now: float) -> None:
        """Handle the reply to one request. As the reply to a batch it is invalid."""
        member = self._core.pools.find(event.worker)
        if member is None or member.held is None:
            return
        held = member.held
        if member.state is _CANCELLED:
            self.on_cancelled(member, now)
        elif len(held.requests) == 1:
            self._handle(member, held, (event.reply,), event.took_s, now)
        else:
            self._handle(member, held, (_GARBLED,) * len(held.requests), None, now)

    def on_batch_reply(self, event: BatchReplied, now: float) -> None:
        """Handle the replies to a batch. If their number is wrong, all are invalid."""
        member = self._core.pools.find(event.worker)
        if member is None or member.held is None:
            return
        held = member.held
        replies = event.replies
        if len(replies) != len(held.requests):
            replies = (_GARBLED,) * len(held.requests)
        self._handle(member, held, replies, event.took_s, now)

    def on_stream_closed(self, member: Member, now: float) -> None:
        """Handle the reply of a worker that has closed a stream for which no client waits."""
        held = member.held
        assert held is not None
        # Django gives up a view at the deadline, so a hanging one never reaches its end.
        usual_at = held.terms.started_at + held.terms.limits.try_timeout_s
        is_over = now >= max(held.terms.deadline, usual_at)
        if is_over and not member.is_streaming and member.process.is_ours:
            record_end(self._core, member, held.terms)
        self._free(member, held, None, now)
        self._failing.judge(member.process, (_SUCCESS,), now)
        self._serve_next(member.process, now)

    def on_cancelled(self, lane: Member, now: float) -> None:
        """Free a lane whose request was cancelled. Its reply may be that of unfinished work."""
        if lane.process.lanes is not None and lane is lane.process.lanes.kept:
            return
        self._core.timers.cancel(lane.try_alarm)
        lane.try_alarm = None
        lane.held = None
        lane.process.idle_since = now
        self._core.pools.move(lane, _REPLIED)
        eject_if_bad(self._core, lane.process, now)
        self._serve_next(lane.process, now)

    def _handle(
        self,
        member: Member,
        held: Assignment,
        replies: tuple[WorkerReply, ...],
        took_s: float | None,
        now: float,
    ) -> None:
        """Take the four steps. There is one reply for each request that the worker ``held``."""
        is_late = member.state is _OVERDUE
        self._free(member, held, took_s, now)
        self._judge(member.process, held, replies, is_late, now)
        started_at = held.terms.started_at
        for place, reply in enumerate(replies):
            id = held.requests[place]
            request = self._core.open_requests.get(id)
            if request is None:
                self._core.actions.append(ReplyDropped(member.worker, id, started_at))
            elif reply.outcome is _ANSWER:
                self._requests.answer(request, member.worker, reply, started_at)
            else:
                self._fail_attempt(request, member, held, reply, now)
        self._serve_next(member.process, now)

    def _free(self, member: Member, held: Assignment, took_s: float | None, now: float) -> None:
        """Mark the worker as free, and record how long it took."""
        member.held = None
        member.process.idle_since = now
        self._core.pools.move(member, _REPLIED)
        pool = member.pool
        elapsed_s = now - held.terms.started_at
        if held.counts_as_sample:
            # A worker that is not our own program may report a wrong time.
            needed_s = elapsed_s if took_s is None or took_s > elapsed_s else took_s
            pool.service.record(needed_s, len(held.requests))
        pool.longest_job.record(held.terms, now)
        if pool.hedge_rules is not None and len(held.requests) == 1:
            pool.hedge_rules.record(elapsed_s)

    def _judge(
        self,
        member: Member,
        held: Assignment,
        replies: tuple[WorkerReply, ...],
        is_late: bool,
        now: float,
    ) -> None:
        """Count the worker's speed, its invalid replies and the errors of its handler."""
        if member.pool.settings.policy is _FASTEST:
            record_speed(member, held, replies, now)
        if (
            member.lanes
            or member.bad_tries
            or len(replies) > 1
            or replies[0].outcome is not _ANSWER
        ):
            update_record(member, {reply.outcome for reply in replies}, now, is_late=is_late)
            eject_if_bad(self._core, member, now)
        self._failing.judge(member, replies, now)

    def _fail_attempt(
        self, request: Request, member: Member, held: Assignment, reply: WorkerReply, now: float
    ) -> None:
        """Handle a reply that is no answer: it is empty, invalid or expired, or asks for a
        retry."""
        worker = member.worker
        if isinstance(reply, RetryLater) and request.runs.is_tried_by(worker):
            self._failover.retry_later(request, member, reply, now)
            return
        lanes = member.process.lanes
        is_turned_away = lanes is not None and (lanes.is_closing or held.late_s is not None)
        if reply.outcome is Outcome.EXPIRED and is_turned_away:
            record_not_begun(request, worker)
        else:
            request.placement.excluded |= {member.slot}  # it would only reply the same again
        same = pools_with_same_work(member.pool, request.placement.pools)
        is_done = reply.outcome is Outcome.DONE
        if reply.outcome in _RETURNED_NONE:
            record_returned_none(request, same, worker, held.terms.started_at, is_done=is_done)
        why = _FAILURES.get(reply.outcome, Why.UNDELIVERED)
        if worker in request.runs.overdue:
            is_alone = len(held.requests) == 1
            self._failover.end_overdue(request, worker, why, now, is_alone=is_alone)
        if is_done and self._failover.answer_if_done(request, same, now):
            return
        if request.runs.is_tried_by(worker):
            self._failover.fail_try(request, member, why, now)
        else:
            self._core.actions.append(ReplyDropped(worker, request.id, held.terms.started_at))

    def _serve_next(self, member: Member, now: float) -> None:
        """Send waiting requests to the worker, or release it if it was retired."""
        if member.state is _DOWN:
            self._workers.release(member)
        elif not self._core.pools.must_reschedule:  # else the dispatcher does that
            self._scheduler.serve(member, now)
