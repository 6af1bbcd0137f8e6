"""Handle the faults that concern all lanes of a worker, although its process lives.

- Its event loop is **blocked**. It gets no new requests until the loop runs again. If the worker
  names the request that blocks, the others move on at once where a worker has room for them. All
  runs keep their *replace* and *end*.
- A request **ignores its cancellation**, as a thread or a blocked loop must. The process is
  replaced, and killed when its other requests have ended. One that cannot be killed goes on with
  the lanes that are left.
- It is **closing**: it ends by itself after the requests that it has.

A loop counts as blocked after 2 s, or after half of a ``try_timeout`` below 4 s.
"""

from balancer.core.core_state import CoreState
from balancer.core.events import (
    AttemptFailure,
    CancelIgnored,
    HangConfirmed,
    WorkerBlocked,
    WorkerClosing,
    WorkerUnblocked,
)
from balancer.core.outcomes.timeouts import LOOK_AGAIN_S, Timeouts
from balancer.core.outcomes.workers import Workers
from balancer.core.pools.lanes import Lanes
from balancer.core.pools.pool import Worker
from balancer.core.pools.worker_states import Signal, State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.scheduling.worker_choice import choose


class LaneFaults:
    """Takes workers with lanes out of the rotation, and has them replaced or killed."""

    def __init__(self, core: CoreState, workers: Workers, timeouts: Timeouts) -> None:
        self._core = core
        self._workers = workers
        self._timeouts = timeouts

    def on_blocked(self, event: WorkerBlocked, now: float) -> None:
        """Send the worker no new requests, and let the neighbours of a known blocker move on."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.lanes is None or worker.lanes.is_blocked:
            return
        lanes = worker.lanes
        lanes.is_blocked = True
        lanes.was_blocked_at = now
        lanes.blocker = next((one for one in lanes.running if one.id.lane == event.lane), None)
        self._withdraw(worker)
        if worker.can_be_killed:  # background work may block a process that has no request
            ends_at = now + worker.pool.limits.first_ping_timeout_s
            worker.timer = self._core.timers.set(ends_at, HangConfirmed(event.worker))
        for lane in worker.at_work() if lanes.blocker is not None else ():
            assert lane.assignment is not None
            request = self._core.open_requests.get(lane.assignment.requests[0])
            if lane is not lanes.blocker and request and self._may_leave(request, lane, now):
                self._timeouts.move_on(lane, lane.assignment, now)

    def _may_leave(self, request: Request, lane: Worker, now: float) -> bool:
        """Return True if the lane's request may run twice, and a worker would take it now whose
        loop has not been blocked within the last ``try_timeout``. If a handler blocks for every
        request, each would otherwise run twice, which overloads a pool that is two thirds busy."""
        may_run_twice = not (request.arrival.once or request.arrival.exclusive)
        other = choose(request)
        if not (may_run_twice and request.runs.worker == lane.id and isinstance(other, Worker)):
            return False
        lately = now - other.pool.limits.try_timeout_s
        return other.lanes is None or other.lanes.was_blocked_at < lately

    def on_unblocked(self, event: WorkerUnblocked, now: float) -> None:
        """Let the worker take requests again."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.lanes is None or not worker.lanes.is_blocked:
            return
        self._core.timers.cancel(worker.timer)
        worker.lanes.is_blocked = False
        worker.lanes.blocker = None
        self._core.pools.update_room(worker)

    def on_cancel_ignored(self, event: CancelIgnored, now: float) -> None:
        """Kill the process if that costs no other request its work. Until then, have it replaced.
        One that gets no replacement beside it runs empty."""
        lane = self._core.pools.find(event.worker)
        assert lane is not None
        worker = lane.process
        lanes = worker.lanes
        assert lanes is not None
        others = [one for one in lanes.running if one.state is not State.CANCELLED]
        if not worker.can_be_killed:
            if len(lanes.running) - len(others) == lanes.limit:
                self._set_stuck(worker, lanes)
        elif any(now < event.streams_end_at or not one.may_never_end for one in others):
            self._workers.replace(lane)
            if not worker.may_have_successor:
                self._set_stuck(worker, lanes)
            lane.attempt_timer = self._core.timers.set(now + LOOK_AGAIN_S, event)
        else:
            self._workers.kill(worker, AttemptFailure.DIED, now, is_unneeded=event.is_unneeded)

    def _set_stuck(self, worker: Worker, lanes: Lanes[Worker]) -> None:
        if not lanes.is_stuck:
            lanes.is_stuck = True
            self._withdraw(worker)

    def on_closing(self, event: WorkerClosing, now: float) -> None:
        worker = self._core.pools.find(event.worker)
        if worker is not None and worker.lanes is not None:
            worker.lanes.is_closing = True
            worker.lanes.limit_streams(now + self._core.limits.deadline_s)
            self._withdraw(worker)

    def _withdraw(self, worker: Worker) -> None:
        if worker.state is not State.OVERDUE:
            self._core.timers.cancel(worker.timer)  # it may be ejected
            worker.timer = None
        self._core.pools.move(worker, Signal.WITHDRAWN)
