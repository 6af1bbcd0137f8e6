"""Handle the reply of a worker to one request or to a batch. That takes four steps:

1. The worker is free again, and the pool records how long it took.
2. The worker is judged. After too many invalid replies or errors it gets no requests for a while.
3. Each request gets its reply. An answer goes to the client, even if it is an error of the handler.
   Any other reply, such as an empty or invalid one, fails the attempt, and ``failover.py`` asks the
   next worker. There are two exceptions: ``Retry`` goes to ``later_attempts.py``, and an empty
   result can end a request whose work is done: it has a name, or its handler never returns a value.
4. The worker gets its next requests.

A reply is *late* if its attempt has timed out. The late answer of a worker that cannot be killed
still counts if its request is open.

Each lane has a ``Worker`` record of its own, so ``worker`` below may be a lane. For a lane,
``worker.process`` is the process that the lane belongs to. For any other worker, it is the worker
itself.
"""

from dataclasses import replace

from balancer.protocol.pool_settings import Policy
from balancer.protocol.vocabulary import (
    AttemptFailure,
    NotReceivable,
    Outcome,
    RetryLater,
    TurnedAway,
    WorkerReply,
)
from balancer.router.core.actions import ReplyDropped
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import BatchReplied, ReplyArrived
from balancer.router.core.health.failing_workers import FailingWorkers
from balancer.router.core.health.worker_ejection import eject_if_bad, record_end, update_record
from balancer.router.core.outcomes.failover import Failover
from balancer.router.core.outcomes.later_attempts import LaterAttempts
from balancer.router.core.outcomes.workers import Workers
from balancer.router.core.pools.assignment import Assignment
from balancer.router.core.pools.policies import record_speed
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.worker_states import Signal, State
from balancer.router.core.requests.failed_attempts import (
    record_late_decline,
    record_not_begun,
    record_returned_none,
)
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.scheduling.scheduler import Scheduler
from balancer.router.core.scheduling.worker_choice import no_worker_left, pools_with_same_work

_FAILURES = {
    Outcome.EMPTY: AttemptFailure.EMPTY,
    Outcome.NOTHING: AttemptFailure.EMPTY,
    Outcome.DONE: AttemptFailure.EMPTY,
    Outcome.GARBLED: AttemptFailure.GARBLED,
}
_RETURNED_NONE = {Outcome.NOTHING, Outcome.DONE}
_GARBLED = WorkerReply(Outcome.GARBLED, error="it does not answer each request of the batch")
_SUCCESS = WorkerReply(Outcome.ANSWER)


class Replies:
    """Passes the replies of workers to their requests, and gives the workers new ones."""

    def __init__(
        self,
        core: CoreState,
        requests: Requests,
        scheduler: Scheduler,
        failover: Failover,
        later_attempts: LaterAttempts,
        workers: Workers,
        failing: FailingWorkers,
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._failover = failover
        self._later_attempts = later_attempts
        self._workers = workers
        self._failing = failing

    def on_reply(self, event: ReplyArrived, now: float) -> None:
        """Handle a worker's single reply. If the worker was sent a batch, a single reply is a
        mistake, and counts as an invalid reply to every request of the batch."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.assignment is None:
            return
        assignment = worker.assignment
        if worker.state is State.CANCELLED:
            self.on_cancelled(worker, now)
        elif len(assignment.requests) == 1:
            self._take_replies(worker, assignment, (event.reply,), event.took_s, now)
        else:
            all_invalid = (_GARBLED,) * len(assignment.requests)
            self._take_replies(worker, assignment, all_invalid, None, now)

    def on_batch_reply(self, event: BatchReplied, now: float) -> None:
        """Handle a worker's replies to a batch. If their number differs from the number of
        requests, all of them count as invalid."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.assignment is None:
            return
        assignment = worker.assignment
        replies = event.replies
        if len(replies) != len(assignment.requests):
            replies = (_GARBLED,) * len(assignment.requests)
        self._take_replies(worker, assignment, replies, event.took_s, now)

    def _take_replies(
        self,
        worker: Worker,
        assignment: Assignment,
        replies: tuple[WorkerReply, ...],
        took_s: float | None,
        now: float,
    ) -> None:
        """Free the worker, judge it, pass each reply to its request, and give the worker its next
        request. There is one reply for each request of the assignment."""
        is_late = worker.state is State.OVERDUE
        self._free(worker, assignment, took_s, now)
        self._judge(worker.process, assignment, replies, is_late, now)
        started_at = assignment.limits.started_at
        for place, reply in enumerate(replies):
            id = assignment.requests[place]
            request = self._core.open_requests.get(id)
            if request is None:  # the request has ended meanwhile, for example at its deadline
                self._core.actions.append(ReplyDropped(worker.id, id, started_at, reply.status))
            elif reply.outcome is Outcome.ANSWER:
                self._requests.answer(request, worker.id, reply, started_at)
            elif isinstance(reply, RetryLater) and request.runs.is_tried_by(worker.id):
                self._later_attempts.retry_later(request, worker, reply, now)
            else:
                self._fail_over(request, worker, assignment, reply, now)
        self._serve_next(worker.process, now)

    def _fail_over(
        self,
        request: Request,
        worker: Worker,
        assignment: Assignment,
        reply: WorkerReply,
        now: float,
    ) -> None:
        """Fail the attempt after a reply that is no answer: it is empty, invalid or expired."""
        failure = _FAILURES.get(reply.outcome, AttemptFailure.UNDELIVERED)
        _avoid_worker(request, worker, assignment, reply)
        if reply.outcome is Outcome.GARBLED:
            request.history = replace(request.history, invalid_reply=(worker.id.slot, reply.error))
        elif isinstance(reply, NotReceivable):
            request.history = replace(request.history, not_received=(worker.id.slot, reply.error))
        if reply.outcome is Outcome.DONE and self._answer_if_done(request, worker.pool, now):
            return
        if request.runs.is_tried_by(worker.id):
            self._failover.fail_attempt(request, worker, failure, now)
        else:  # the reply is late, and the request has failed over at the timeout already
            self._scheduler.note_change(request)  # it now avoids this worker
            if failure is AttemptFailure.EMPTY:
                record_late_decline(request, worker.slot)
            started_at = assignment.limits.started_at
            self._core.actions.append(ReplyDropped(worker.id, request.id, started_at))

    def _answer_if_done(self, request: Request, pool: Pool, now: float) -> bool:
        """Handle a request whose work is done, but whose result is empty. Normally, answer the
        client with that result and return True.

        Return False instead if a pool with another handler may still give a result, because one of
        its workers runs the request or can still be asked.
        """
        same = pools_with_same_work(pool, request.placement.pools)
        self._requests.abandon_runs(request)
        worker_id = request.runs.worker
        running = self._core.pools.find(worker_id) if worker_id is not None else None
        if running is not None and running.pool.name not in same:
            return False
        if not no_worker_left(request):
            return False
        self._requests.give_up(request, now)
        return True

    def on_stream_closed(self, worker: Worker, now: float) -> None:
        """Handle the reply of a worker that has closed a stream for which no client waits."""
        assignment = worker.assignment
        assert assignment is not None
        # Django gives up a hanging ``async`` view by itself when the deadline passes, and the
        # worker then replies. The balancer therefore never has to end that attempt, which is where
        # a hang is normally counted against the process. So count the hang here.
        usual_at = assignment.limits.started_at + assignment.limits.configured.try_timeout_s
        is_over = now >= max(assignment.limits.deadline, usual_at)
        if is_over and not worker.is_streaming and worker.process.is_ours:
            record_end(self._core, worker, assignment.limits)
        self._free(worker, assignment, None, now)
        self._failing.judge(worker.process, (_SUCCESS,), now)
        self._serve_next(worker.process, now)

    def on_cancelled(self, lane: Worker, now: float) -> None:
        """Free a lane that has replied after it was told to cancel its request. The reply is
        dropped, because it may be the result of unfinished work."""
        # To get a remote process replaced in which every request hangs, one of its lanes is left in
        # the cancelled state on purpose (``Lanes.kept``). That leads to a kill of the process, so
        # this lane must not be freed.
        if lane.process.lanes is not None and lane is lane.process.lanes.kept:
            self._failover.on_run_ended(lane.id, now)
            return
        self._core.timers.cancel(lane.attempt_timer)
        lane.attempt_timer = None
        lane.assignment = None
        lane.process.idle_since = now
        self._core.pools.note_reply(lane)
        self._core.pools.move(lane, Signal.REPLIED)
        eject_if_bad(self._core, lane.process, now)
        self._failover.on_run_ended(lane.id, now)
        self._serve_next(lane.process, now)

    def _free(
        self, worker: Worker, assignment: Assignment, took_s: float | None, now: float
    ) -> None:
        """Mark the worker as free, and record how long it took."""
        worker.assignment = None
        worker.process.idle_since = now
        pool = worker.pool
        if pool.losses.suspects or pool.losses.crashed:  # this test only saves most replies a call
            self._core.pools.note_reply(worker)
        self._core.pools.move(worker, Signal.REPLIED)
        elapsed_s = now - assignment.limits.started_at
        if assignment.counts_as_sample:
            # ``took_s`` comes from the worker, which may be a third-party implementation and report
            # a wrong time. So it is used only if it is no longer than the time that the balancer
            # has measured.
            needed_s = elapsed_s if took_s is None or took_s > elapsed_s else took_s
            pool.service.record(needed_s, len(assignment.requests))
        if pool.hedge_rules is not None and len(assignment.requests) == 1:
            pool.hedge_rules.record(elapsed_s)

    def _judge(
        self,
        worker: Worker,
        assignment: Assignment,
        replies: tuple[WorkerReply, ...],
        is_late: bool,
        now: float,
    ) -> None:
        """Update the records by which the worker is rated: its speed, its invalid replies and the
        errors of its handler. Too many failures in a row pause the worker or have it replaced."""
        if worker.pool.settings.policy is Policy.FASTEST:
            record_speed(worker, assignment, replies, now)
        if (
            worker.lanes
            or worker.bad_attempts
            or len(replies) > 1
            or replies[0].outcome is not Outcome.ANSWER
        ):
            update_record(worker, {reply.outcome for reply in replies}, now, is_late=is_late)
            eject_if_bad(self._core, worker, now)
        self._failing.judge(worker, replies, now)

    def _serve_next(self, worker: Worker, now: float) -> None:
        """Send waiting requests to the worker. If the worker is leaving its pool and has just
        finished its last request, disconnect from it instead."""
        if worker.state is State.DOWN:
            self._workers.release(worker)
        elif self._core.pools.is_settled:  # else the dispatcher serves all idle workers
            self._scheduler.serve(worker, now)


def _avoid_worker(
    request: Request, worker: Worker, assignment: Assignment, reply: WorkerReply
) -> None:
    """Keep the request away from a worker that gave no answer, because the worker would give the
    same reply again.

    The exception is a process that has not begun the request, because the process is about to exit
    or one of its lanes has read the request too late. That process or its replacement may get the
    request again. If the handler has run and returned None, the request may also have to skip whole
    pools (``record_returned_none``).
    """
    lanes = worker.process.lanes
    is_turned_away = lanes is not None and (lanes.is_closing or assignment.has_timed_out)
    is_turned_away |= isinstance(reply, TurnedAway)
    if reply.outcome is Outcome.EXPIRED and is_turned_away:
        record_not_begun(request, worker.id)
    else:
        request.placement.excluded |= {worker.slot}
    if reply.outcome in _RETURNED_NONE:
        same = pools_with_same_work(worker.pool, request.placement.pools)
        record_returned_none(request, same, worker.id, assignment.limits.started_at, reply)
