"""Fail an attempt at its limit, and kill its worker.

``time_limits.py`` computes the limit. The request goes on when the killed process has ended
(``failover.py``).

- If the request's deadline comes first, the client gets its 504, and the worker is overdue: it may
  run until the limit, and gets no other request meanwhile.
- ``worker`` below may be a lane. Then only its request is cancelled.
- A worker that somebody else has started without a supervisor cannot be killed. Its request goes on
  at the limit all the same, and the worker is overdue until it replies.

While the balancer is down, a worker without lanes ends itself with SIGALRM 1 s after the
``@task(try_timeout=…)`` of its function.
"""

from dataclasses import replace

from balancer.protocol.vocabulary import AttemptFailure
from balancer.router.core.core_state import CoreState
from balancer.router.core.health.worker_ejection import count_timeout, record_end
from balancer.router.core.outcomes.failover import Failover
from balancer.router.core.outcomes.workers import Workers
from balancer.router.core.pools.assignment import Assignment
from balancer.router.core.pools.pool import Worker
from balancer.router.core.pools.worker_states import Signal
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.request_parts import Overrun
from balancer.router.core.requests.requests import Requests
from balancer.router.core.time_limits import limit_at
from balancer.router.core.timer_events import AttemptTimedOut, HangConfirmed

LOOK_AGAIN_S = 1.0
"""How often a worker with lanes is checked again, to see whether it must be killed by now."""


class Timeouts:
    """Fails the attempts that take too long, and kills their workers."""

    def __init__(
        self, core: CoreState, requests: Requests, failover: Failover, workers: Workers
    ) -> None:
        self._core = core
        self._requests = requests
        self._failover = failover
        self._workers = workers

    def on_attempt_timed_out(self, event: AttemptTimedOut, now: float) -> None:
        """Mark a worker as overdue at its request's deadline, or end its attempt at the limit."""
        worker = self._core.pools.find(event.worker)
        assert worker is not None
        due_at = now if worker.attempt_timer is None else worker.attempt_timer.when
        worker.attempt_timer = None
        assignment = worker.assignment
        if assignment is None:
            return  # the worker has replied in time, and is idle
        if due_at < assignment.times_out_at:
            # The timer was set for an earlier attempt. Even if this attempt is due by now, other
            # timers may come first, such as the deadline of its request.
            worker.attempt_timer = self._core.timers.set(assignment.times_out_at, event)
            return
        if not assignment.has_timed_out:
            assignment.has_timed_out = True
            self._core.pools.move(worker, Signal.TIMED_OUT)
        if due_at < (ends_at := limit_at(assignment.limits)):
            worker.attempt_timer = self._core.timers.set(ends_at, event)
        else:
            self._end_attempt(worker, assignment, now)

    def _end_attempt(self, worker: Worker, assignment: Assignment, now: float) -> None:
        requests = self._requests.tried_by(worker.id, assignment)
        if assignment.limits.exceeds_task_limit(now):
            for request in requests:
                _record_overrun(request, worker.slot, assignment.limits.task_timeout_s)
        if worker.can_be_killed:
            record_end(self._core, worker, assignment.limits)
            self._workers.kill(worker, AttemptFailure.TIMEOUT, now)
            return
        count_timeout(worker, assignment.limits)
        for request in requests:
            self._failover.fail_attempt(request, worker, AttemptFailure.TIMEOUT, now)

    def on_hang_confirmed(self, event: HangConfirmed, now: float) -> None:
        """Kill a process that has not answered its first ping, or whose event loop is still
        blocked.

        While the process runs an attempt, the limit of that attempt decides when it is killed,
        so only check again later. An attempt does not count if it is for a stream that may be
        silent while it waits for events. Its long time limit does not mean that the process is
        working on it.
        """
        worker = self._core.pools.find(event.worker)
        assert worker is not None
        timed = [lane.assignment for lane in worker.at_work() if lane.attempt_timer is not None]
        if any(assignment is None or not assignment.limits.may_be_silent for assignment in timed):
            worker.timer = self._core.timers.set(now + LOOK_AGAIN_S, event)
        else:
            self._workers.kill(worker, AttemptFailure.DIED, now)


def _record_overrun(request: Request, slot: str, task_timeout_s: float) -> None:
    earlier = request.history.overrun.slots if request.history.overrun else ()
    slots = earlier if slot in earlier else (*earlier, slot)
    request.history = replace(request.history, overrun=Overrun(slots, task_timeout_s))
