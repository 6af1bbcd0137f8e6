"""Handle what happens to workers: they connect, reply, are paused for failures, stop and die.

What becomes of its requests is decided in ``requests`` and ``failover_and_retry``.
"""

from collections.abc import Sequence

from balancer.core.events import (
    BatchReplied,
    EjectionEnded,
    HangConfirmed,
    Kill,
    Outcome,
    Readmitted,
    Released,
    ReplyArrived,
    ReplyDropped,
    RequestId,
    RetryLater,
    Why,
    WorkerConnected,
    WorkerLost,
    WorkerReady,
    WorkerReply,
)
from balancer.core.outcomes.failover_and_retry import Failover
from balancer.core.outcomes.spoilt_workers import SpoiltWorkers
from balancer.core.pool_settings import Policy
from balancer.core.pools.assignment import Assignment
from balancer.core.pools.policies import assume_slowest, record_speed
from balancer.core.pools.pool import Member
from balancer.core.pools.worker_ejection import eject, ejection_s, update_record
from balancer.core.pools.worker_states import Signal, State
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.scheduler import Scheduler
from balancer.core.scheduling.worker_choice import pools_with_same_work

_FAILURES = {
    Outcome.EMPTY: Why.EMPTY,
    Outcome.NOTHING: Why.EMPTY,
    Outcome.DONE: Why.EMPTY,
    Outcome.GARBLED: Why.GARBLED,
}
_RAN = {Outcome.NOTHING, Outcome.DONE}
"""The handler ran to its end and returned None."""
_GARBLED, _SUCCESS = WorkerReply(Outcome.GARBLED), WorkerReply(Outcome.ANSWER)

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_DOWN, _IDLE, _OVERDUE = State.DOWN, State.IDLE, State.OVERDUE
_REPLIED, _ANSWER, _DONE = Signal.REPLIED, Outcome.ANSWER, Outcome.DONE
_FASTEST = Policy.FASTEST


class Workers:
    """Updates the balancer's state when a worker connects, replies, dies or ends a pause."""

    def __init__(
        self, requests: Requests, scheduler: Scheduler, failover: Failover, spoilt: SpoiltWorkers
    ) -> None:
        self.limits = requests.limits
        self._pools = requests.pools
        self._requests = requests
        self._scheduler = scheduler
        self._failover = failover
        self._deadlines = requests.deadlines
        self._actions = requests.actions
        self._spoilt = spoilt

    # --- new processes ----------------------------------------------------------------------------

    def on_connected(self, event: WorkerConnected, now: float) -> None:
        member = self._pools.find_slot_for(event.worker)
        if member is None:
            return
        if event.beside_older and member.state is not State.DOWN:
            member = self._pools.add_beside(event.worker, member)
        else:
            # A slot holds one process. The new one lives, so the older is dead, reported or not.
            for older in (*self._pools.successors(event.worker.slot), member):
                self.lose(older, Why.DIED, now)
            self._pools.fill(member, event.worker)
        member.host, member.has_supervisor = event.host, event.has_supervisor
        member.takes_kill_orders = event.takes_kill_orders
        self._pools.move(member, Signal.CONNECTED)
        if member.is_ours:
            ends_at = now + self.limits.first_ping_timeout_s
            member.alarm = self._deadlines.set(ends_at, HangConfirmed(event.worker))
        self._scheduler.reschedule_all(now)

    def on_ready(self, event: WorkerReady, now: float) -> None:
        member = self._pools.find(event.worker)
        if member is None or member.state is not State.CONNECTING:
            return
        self._deadlines.cancel(member.alarm)
        member.alarm = None
        member.batching, member.task_timeouts_s = event.batching, event.task_timeouts_s
        older = self._pools.take_over_slot(member)
        if older is not None:
            self._retire(older)
        if member.pool.settings.policy is _FASTEST:
            assume_slowest(member)
        self._pools.move(member, Signal.READY)
        self._scheduler.reschedule_all(now)

    # --- dead and retired workers -----------------------------------------------------------------

    def on_lost(self, event: WorkerLost, now: float) -> None:
        member = self._pools.find(event.worker)
        if member is not None:
            if member.host and member.held is not None:
                for request in self._requests.open_of(member.held):
                    request.lost_hosts |= {member.host}
            why = Why.UNDELIVERED if event.undelivered else Why.DIED
            self.lose(member, why, now, is_silent=event.is_silent)
            self.promote_successor(event.worker.slot)
            self._scheduler.reschedule_all(now)

    def on_slot_removed(self, slot: str, now: float) -> None:
        for member in self._pools.remove(slot):
            self.lose(member, Why.DIED, now)
        self._scheduler.reschedule_all(now)

    def on_slot_retired(self, slot: str, now: float) -> None:
        for member in self._pools.remove(slot):
            self._retire(member)
        self._scheduler.reschedule_all(now)

    def lose(self, member: Member, why: Why, now: float, *, is_silent: bool = False) -> None:
        """Mark a worker as dead, and fail the attempts that it was running."""
        if member.state is State.DOWN:
            return
        self._pools.move(member, Signal.LOST)
        self._deadlines.cancel(member.alarm)
        self._deadlines.cancel(member.try_alarm)
        held = self._take_assignment(member)
        if held is None:
            return
        is_alone = len(held.requests) == 1 and not is_silent
        for request in self._requests.open_of(held):
            if member.worker in request.overdue:
                self._failover.end_overdue(request, member.worker, why, now, is_alone=is_alone)
            elif request.is_tried_by(member.worker):
                self._failover.fail_try(request, member, why, now, is_silent=is_silent)

    def kill(self, member: Member, why: Why, now: float, *, is_unneeded: bool) -> None:
        """Have the worker killed, and treat it as dead from now on."""
        held = member.held
        requests = held.requests if held is not None else ()
        exceeded_s = held.task_timeout_s if held is not None and now >= held.task_ends_at else None
        self._actions.append(Kill(member.worker, requests, is_unneeded, exceeded_s))
        self.lose(member, why, now)
        self.promote_successor(member.slot)

    def _retire(self, member: Member) -> None:
        """Send a worker no new requests, and let it go when it has finished its current ones."""
        if member.state is State.DOWN:
            return
        self._deadlines.cancel(member.alarm)
        self._pools.move(member, Signal.RETIRED)
        if member.state is State.DRAINING:
            self._pools.keep_aside(member)
        else:
            self._release(member)

    def _release(self, member: Member) -> None:
        self._deadlines.cancel(member.try_alarm)
        self._actions.append(Released(member.worker))

    def promote_successor(self, slot: str) -> None:
        """Put the newest replacement that is starting, if any, in a dead worker's place."""
        current = self._pools.current(slot)
        if current is not None and current.state is State.DOWN:
            newest = max(self._pools.successors(slot), key=lambda m: m.worker, default=None)
            if newest is not None:
                self._pools.take_over_slot(newest)

    def _take_assignment(self, member: Member) -> Assignment | None:
        held, member.held = member.held, None
        if held is not None and held.alarm is not None:
            self._deadlines.cancel(held.alarm)
        return held

    # --- replies and ejection ---------------------------------------------------------------------

    def on_reply(self, event: ReplyArrived, now: float) -> None:
        member, reply = self._pools.find(event.worker), event.reply
        if member is None or member.held is None:
            return
        held = member.held
        if len(held.requests) > 1:
            self.on_batch_reply(BatchReplied(event.worker, (_GARBLED,) * len(held.requests)), now)
            return
        is_late = self._end_try(member, held, event.took_s, now)
        if member.pool.settings.policy is _FASTEST:
            record_speed(member, held, (reply,), now)
        if reply.outcome is not _ANSWER or member.bad_tries:
            self._update_ejection(member, {reply.outcome}, is_late, now)
        self._finish(member, held, (reply,), is_late, now)

    def free(self, member: Member, now: float) -> None:
        """Make a worker available again after it has closed a stream that no client waits for."""
        assert member.held is not None
        held = member.held
        is_late = self._end_try(member, held, None, now)
        self._spoilt.judge(member, (_SUCCESS,), now)
        self._serve_next(member, held, is_late, now)

    def on_batch_reply(self, event: BatchReplied, now: float) -> None:
        member, replies = self._pools.find(event.worker), event.replies
        if member is None or member.held is None:
            return
        held = member.held
        if len(replies) != len(held.requests):
            replies = (_GARBLED,) * len(held.requests)
        is_late = self._end_try(member, held, event.took_s, now)
        if member.pool.settings.policy is _FASTEST:
            record_speed(member, held, replies, now)
        self._update_ejection(member, {reply.outcome for reply in replies}, is_late, now)
        self._finish(member, held, replies, is_late, now)

    def _finish(
        self,
        member: Member,
        held: Assignment,
        replies: Sequence[WorkerReply],
        is_late: bool,
        now: float,
    ) -> None:
        """Send a worker's replies to the clients, count its errors, and give it new work."""
        pool, has_succeeded = (
            member.pool,
            replies[0].status == 200 and replies[0].outcome is _ANSWER,
        )
        if not has_succeeded or pool.streaks or pool.needless_pauses or pool.replaced_slots:
            self._spoilt.judge(member, replies, now)
        self._apply_replies(member, held, replies, now)
        self._serve_next(member, held, is_late, now)

    def _end_try(self, member: Member, held: Assignment, took_s: float | None, now: float) -> bool:
        """Mark the worker as idle, and record how long it took. Return True if the attempt had
        timed out."""
        is_late = member.state is _OVERDUE
        if held.alarm is not None:
            self._deadlines.cancel(held.alarm)
        member.held = None
        elapsed_s, needed_s = now - held.started_at, None
        self._pools.move(member, _REPLIED)
        if held.counts_as_sample:
            # A worker that is not our own program may report a wrong time.
            needed_s = elapsed_s if took_s is None or took_s > elapsed_s else took_s
        member.pool.service.record(needed_s, len(held.requests), elapsed_s)
        if elapsed_s > held.limits.try_timeout_s and held.teaches_timeout:
            member.pool.learned_timeout.record(elapsed_s, now)
        if member.pool.hedge_rules is not None and len(held.requests) == 1:
            member.pool.hedge_rules.record(elapsed_s)
        return is_late

    def _serve_next(self, member: Member, held: Assignment, has_changed: bool, now: float) -> None:
        """Send waiting requests to the worker. Reschedule all if the set of usable workers has
        changed."""
        if member.state is _IDLE and not has_changed and not held.is_last_resort:
            self._scheduler.serve(member, now)
            return
        if member.state is _DOWN:
            self._release(member)
        # It has entered or left the rotation, so waiting requests may belong elsewhere now.
        self._scheduler.reschedule_all(now)

    def _update_ejection(
        self, member: Member, outcomes: set[Outcome], is_late: bool, now: float
    ) -> None:
        """Count a worker's invalid replies, and pause it after too many in a row."""
        update_record(member, outcomes, is_late=is_late)
        duration_s = ejection_s(member, self.limits)
        if duration_s is not None:
            member.ejections += 1
            self._actions.append(eject(member, duration_s, self._pools, self._deadlines, now))

    def _apply_replies(
        self, member: Member, held: Assignment, replies: Sequence[WorkerReply], now: float
    ) -> None:
        """Pass each reply of a worker, even a late one, to its request if that is still open."""
        find, answer = self._requests.find, self._requests.answer
        worker, started_at = member.worker, held.started_at
        for id, reply in zip(held.requests, replies, strict=True):
            request = find(id)
            if request is not None and reply.outcome is _ANSWER:
                answer(request, worker, reply, started_at)
            else:
                self._apply_failed_reply(member, held, id, reply, now)

    def _apply_failed_reply(
        self, member: Member, held: Assignment, id: RequestId, reply: WorkerReply, now: float
    ) -> None:
        """Handle a reply that is declined, invalid or expired, or that comes after its request has
        ended."""
        request, worker = self._requests.find(id), member.worker
        if request is None:
            self._actions.append(ReplyDropped(worker, id, held.started_at))
            return
        if isinstance(reply, RetryLater) and request.is_tried_by(worker):
            self._failover.later.add(request, member, reply, now)
            return
        request.excluded |= {member.slot}  # it would only reply the same again
        same = pools_with_same_work(member.pool, request.pools)
        if reply.outcome in _RAN:
            is_done = reply.outcome is _DONE
            request.record_returned_none(same, worker, held.started_at, is_done=is_done)
        why = _FAILURES.get(reply.outcome, Why.UNDELIVERED)
        if worker in request.overdue:
            is_alone = len(held.requests) == 1
            self._failover.end_overdue(request, worker, why, now, is_alone=is_alone)
        if reply.outcome is _DONE and self._failover.answer_if_done(request, same, now):
            return
        if request.is_tried_by(worker):
            self._failover.fail_try(request, member, why, now)
        else:
            self._actions.append(ReplyDropped(worker, id, held.started_at))

    def on_ejection_ended(self, event: EjectionEnded, now: float) -> None:
        member = self._pools.find(event.worker)
        assert member is not None
        self._actions.append(Readmitted(event.worker, event.after_errors))
        self._pools.move(member, Signal.READMITTED)
        self._scheduler.reschedule_all(now)
