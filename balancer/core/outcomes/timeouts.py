"""Handle attempts that take too long: fail them, and replace or kill their workers.

With ``overtime``, at most one old process for each slot continues beside its replacement.

At the limit of a task, the worker is killed at once, and the attempt ends as ``timeout``. The
request's first such retry costs no retry budget. If no worker is left, the error names that limit.
While the balancer is down, the worker ends itself with SIGALRM 1 s after the limit.

The worker of a web application has the whole ``deadline``, from when it gets the request. Each part
of a streamed response has that time anew, and so has the cleanup after the last part. The worker is
then killed with its stack in the log, and no replacement starts before. After a slow GET, the next
ones move on later, as long jobs do.
"""

from dataclasses import replace
from math import inf

from balancer.core.core_state import CoreState
from balancer.core.events import HangConfirmed, Replace, TryTimedOut, Why
from balancer.core.outcomes.failover_and_retry import Failover
from balancer.core.outcomes.workers import Workers
from balancer.core.pools.assignment import Assignment
from balancer.core.pools.pool import Member
from balancer.core.pools.worker_states import Signal, State
from balancer.core.requests.request_parts import Overrun
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.scheduler import Scheduler

LOOK_AGAIN_S = 1.0
"""How often to check a worker that takes long: a client may have stopped waiting for it, or another
process may take its slot by now."""


class Timeouts:
    """Fails the attempts that take too long, and kills or replaces their workers."""

    def __init__(
        self,
        core: CoreState,
        requests: Requests,
        scheduler: Scheduler,
        failover: Failover,
        workers: Workers,
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._failover = failover
        self._workers = workers

    def on_try_timed_out(self, event: TryTimedOut, now: float) -> None:
        """Fail a worker's attempt if its time is over. Otherwise set the timer again, and request a
        replacement for a worker that is unusually slow."""
        member = self._core.pools.find(event.worker)
        assert member is not None
        held = member.held
        member.try_alarm = None
        if held is None:
            return
        if now >= held.task_ends_at:
            self._end_task(member, held, now)
            return
        if now >= held.expires_at:
            self.time_out(member, held, now)
            return
        look_again_at = held.expires_at
        if held.has_overtime and member.can_be_killed:
            look_again_at = held.reclaim_at
            if now >= held.reclaim_at:
                look_again_at = now + LOOK_AGAIN_S
                if self._requests.tried_by(event.worker, held):
                    self._replace(member, held, now)
                else:
                    self._kill(member, Why.DIED, now)
        if member.held is held:
            due_at = min(look_again_at, held.expires_at, held.task_ends_at)
            member.try_alarm = self._core.timers.set(due_at, event)

    def time_out(self, member: Member, held: Assignment, now: float) -> None:
        """Fail the attempt as timed out, now or before its time. The limit of its task stays."""
        self._core.timers.cancel(member.try_alarm)
        member.try_alarm = None
        self._end_try(member, held, now)
        if member.can_be_killed and held.task_timeout_s < inf:
            member.try_alarm = self._core.timers.set(held.task_ends_at, TryTimedOut(member.worker))

    def _end_task(self, member: Member, held: Assignment, now: float) -> None:
        """Fail an attempt that exceeds its ``@task(try_timeout=…)``, and kill the worker. One that
        cannot be killed ends itself by its own timer."""
        for request in self._requests.open_of(held):
            overrun = Overrun(member.slot, held.task_timeout_s)
            request.history = replace(request.history, overrun=overrun)
        if member.can_be_killed:
            self._kill(member, Why.TIMEOUT, now)
        else:
            self._end_try(member, held, now)

    def _end_try(self, member: Member, held: Assignment, now: float) -> None:
        """Fail the attempt as timed out. Set the timer that kills the worker if it still does not
        reply."""
        self._core.pools.move(member, Signal.TIMED_OUT)
        if held.had_full_timeout and not held.has_overtime:
            member.bad_tries += 1
        if member.can_be_killed:
            # If this timer fired late, our own process was paused. Extend the kill deadline by the
            # same delay, so that the worker is not killed for our pause.
            held.timer_late_s = max(0.0, now - held.expires_at)
            held.alarm = self._core.timers.set(held.reclaim_at, HangConfirmed(member.worker))
        for request in self._requests.tried_by(member.worker, held):
            is_overdue = held.has_overtime and now < min(request.deadline, held.task_ends_at)
            self._failover.fail_try(request, member, Why.TIMEOUT, now, is_overdue=is_overdue)
        self._scheduler.must_reschedule = True

    def on_hang_confirmed(self, event: HangConfirmed, now: float) -> None:
        """Kill a worker whose attempt has timed out, unless a client still waits for its result.

        A long job and a hang look alike at this moment. So another process is requested for the
        slot, and the worker goes on beside it.
        """
        member = self._core.pools.find(event.worker)
        assert member is not None
        held = member.held
        if held is None or not any(
            member.worker in request.runs.overdue for request in self._requests.open_of(held)
        ):
            self._kill(member, Why.DIED, now)
            return
        self._replace(member, held, now)
        if member.held is held:
            held.alarm = self._core.timers.set(now + LOOK_AGAIN_S, event)

    def _replace(self, member: Member, held: Assignment, now: float) -> None:
        """Request a replacement for a worker that takes too long, unless that was done.

        A pool has at most one such worker for each slot. If it has that many, the second run of a
        request is given up. If none runs twice, the worker keeps its slot. So does a worker that a
        remote supervisor runs, which has only one process at a time. A slow lane holds up no
        other request, so nothing is replaced for it.
        """
        if held.is_replaced or not member.is_ours or member.is_lane:
            return
        if member.state is not State.DRAINING:
            if not self._core.pools.has_place_beside(member.pool):
                members = [member, *self._core.pools.replaced(member.pool)]
                second = next(filter(self._is_second_run, members), None)
                if second is not None:
                    self._give_up_run(second, now)
                if member.held is None or not self._core.pools.has_place_beside(member.pool):
                    return
            self._core.actions.append(Replace(member.worker, held.requests))
        held.is_replaced = True

    def _is_second_run(self, member: Member) -> bool:
        """Return True if this worker only repeats requests that an earlier worker still runs."""
        requests = self._requests.open_of(member.held) if member.held is not None else []
        return all(request.runs.is_second_run(member.worker) for request in requests)

    def _give_up_run(self, member: Member, now: float) -> None:
        """Kill a worker that repeats a request which an earlier worker still runs, and let that
        request run on only one worker at a time from now on."""
        assert member.held is not None
        for request in self._requests.open_of(member.held):
            request.runs.limit = 1
        self._kill(member, Why.TIMEOUT, now)

    def _kill(self, member: Member, why: Why, now: float) -> None:
        """Kill the worker, and fail its attempts with the reason ``why``."""
        held = member.held
        usual_s = member.pool.learned_timeout.longest_s
        is_unneeded = False
        if held is not None and held.has_overtime and now < held.task_ends_at:
            is_unneeded = now - held.started_at <= usual_s and not held.kept_for_s
        self._workers.kill(member, why, now, is_unneeded=is_unneeded)
        self._scheduler.must_reschedule = True
