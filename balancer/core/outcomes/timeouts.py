"""Act on the three instants of an attempt: move on, replace and end.

``time_limits.py`` computes them. They are the same for a plain worker and for a lane. Each has one
timer, which is due at its next instant.

1. At *move on* the attempt fails, and its request goes to the next worker. With ``overtime`` the
   client also waits for this worker's late answer.
2. At *replace* a new process is requested, if this one can take no other request. At most one old
   process for each slot goes on beside the pool. The others keep their slots until there is room.
3. At *end* the worker is killed, or the task of the lane is cancelled. With ``overtime`` that
   waits until no client awaits the run any more.

At the limit of a task the attempt ends as ``timeout``, and the error names that limit. While the
balancer is down, the worker ends itself with SIGALRM 1 s after that limit.
"""

from dataclasses import replace

from balancer.core.core_state import CoreState
from balancer.core.events import HangConfirmed, TryTimedOut, Why
from balancer.core.health.worker_ejection import record_end
from balancer.core.outcomes.failover_and_retry import Failover
from balancer.core.outcomes.workers import Workers
from balancer.core.pools.assignment import Assignment
from balancer.core.pools.pool import Member
from balancer.core.pools.worker_states import Signal
from balancer.core.requests.request_parts import Overrun
from balancer.core.requests.requests import Requests
from balancer.core.time_limits import instants

LOOK_AGAIN_S = 1.0
"""How often to check a worker that takes long, because it may need a replacement by now."""


class Timeouts:
    """Fails the attempts that take too long, and replaces or kills their workers."""

    def __init__(
        self, core: CoreState, requests: Requests, failover: Failover, workers: Workers
    ) -> None:
        self._core = core
        self._requests = requests
        self._failover = failover
        self._workers = workers

    def on_try_timed_out(self, event: TryTimedOut, now: float) -> None:
        """Do what is due for a worker's attempt, and set the timer for its next instant."""
        member = self._core.pools.find(event.worker)
        assert member is not None
        member.try_alarm = None
        held = member.held
        if held is None:
            return
        if now < held.instants.move_on_at:  # the timer was set for an earlier attempt
            member.try_alarm = self._core.timers.set(held.instants.move_on_at, event)
            return
        exceeds_task_limit = held.terms.exceeds_task_limit(now)
        if exceeds_task_limit:
            self._record_overrun(member, held)
        if exceeds_task_limit and member.can_be_killed:
            record_end(self._core, member, held.terms)
            self._workers.kill(member, Why.TIMEOUT, now)
            return
        if held.late_s is None:
            self.move_on(member, held, now)
        if member.can_be_killed and now < held.instants.replace_at:
            member.try_alarm = self._core.timers.set(held.instants.replace_at, event)
        elif member.can_be_killed:
            self._replace_or_end(member, held, now)

    def _record_overrun(self, member: Member, held: Assignment) -> None:
        overrun = Overrun(member.slot, held.terms.task_timeout_s)
        for request in self._requests.open_of(held):
            request.history = replace(request.history, overrun=overrun)

    def move_on(self, member: Member, held: Assignment, now: float) -> None:
        """Fail the attempt as timed out. If that happens early, the later instants stay."""
        terms = held.terms
        held.late_s = max(0.0, now - held.instants.move_on_at)
        held.instants = instants(terms, held.longest_s, paused_s=held.late_s)
        self._core.pools.move(member, Signal.TIMED_OUT)
        # A worker that exceeds only a client's shorter time is not counted as failing.
        had_full_timeout = held.instants.move_on_at >= terms.started_at + terms.limits.try_timeout_s
        if had_full_timeout and not terms.has_overtime and not member.is_lane:
            member.bad_tries += 1
        may_answer = terms.has_overtime and not terms.exceeds_task_limit(now)
        for request in self._requests.tried_by(member.worker, held):
            is_overdue = may_answer and now < request.deadline
            self._failover.fail_try(request, member, Why.TIMEOUT, now, is_overdue=is_overdue)

    def _replace_or_end(self, member: Member, held: Assignment, now: float) -> None:
        """Judge a late run by what is known now: whether a client still waits for it, and how long
        the pool's jobs may take. That can only give it more time than it had at its start."""
        is_awaited = any(member.worker in one.runs.overdue for one in self._requests.open_of(held))
        longest_s = member.pool.longest_job.took_s(now)
        due = instants(held.terms, longest_s, is_awaited=is_awaited, paused_s=held.late_s or 0.0)
        if now >= due.end_at and not is_awaited:
            # Other jobs have taken as long, so the log does not call this one a hang.
            is_usual = now - held.terms.started_at <= longest_s and not held.terms.is_of_app
            is_unneeded = held.terms.has_overtime and is_usual
            record_end(self._core, member, held.terms)
            self._workers.kill(member, Why.DIED, now, is_unneeded=is_unneeded)
            return
        due_at = due.replace_at
        if now >= due.replace_at:
            if member.process.is_held_up:
                self._workers.replace(member)
            due_at = now + LOOK_AGAIN_S
        due_at = min(due_at, due.end_at) if now < due.end_at else due_at
        member.try_alarm = self._core.timers.set(due_at, TryTimedOut(member.worker))

    def on_hang_confirmed(self, event: HangConfirmed, now: float) -> None:
        """Kill a process that does not answer: it is new, or its event loop is blocked. While it
        runs an attempt, the instants of that decide instead. A silent stream does not count,
        because its limit is no sign of work."""
        member = self._core.pools.find(event.worker)
        assert member is not None
        timed = [lane.held for lane in member.at_work() if lane.try_alarm is not None]
        if any(held is None or not held.terms.may_be_silent for held in timed):
            member.alarm = self._core.timers.set(now + LOOK_AGAIN_S, event)
        else:
            self._workers.kill(member, Why.DIED, now)
