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
    CancelIgnored,
    HangConfirmed,
    Why,
    WorkerBlocked,
    WorkerClosing,
    WorkerUnblocked,
)
from balancer.core.outcomes.timeouts import LOOK_AGAIN_S, Timeouts
from balancer.core.outcomes.workers import Workers
from balancer.core.pools.lanes import Lanes
from balancer.core.pools.pool import Member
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
        member = self._core.pools.find(event.worker)
        if member is None or member.lanes is None or member.lanes.is_blocked:
            return
        lanes = member.lanes
        lanes.is_blocked = True
        lanes.was_blocked_at = now
        lanes.blocker = next((one for one in lanes.running if one.worker.lane == event.lane), None)
        self._withdraw(member)
        if member.can_be_killed:  # background work may block a process that has no request
            ends_at = now + member.pool.limits.first_ping_timeout_s
            member.alarm = self._core.timers.set(ends_at, HangConfirmed(event.worker))
        for lane in member.at_work() if lanes.blocker is not None else ():
            assert lane.held is not None
            request = self._core.open_requests.get(lane.held.requests[0])
            if lane is not lanes.blocker and request and self._may_leave(request, lane, now):
                self._timeouts.move_on(lane, lane.held, now)

    def _may_leave(self, request: Request, lane: Member, now: float) -> bool:
        """Return True if the lane's request may run twice, and a worker would take it now whose
        loop has not been blocked within the last ``try_timeout``. If a handler blocks for every
        request, each would otherwise run twice, which overloads a pool that is two thirds busy."""
        may_run_twice = not (request.arrival.once or request.arrival.exclusive)
        other = choose(request)
        if not (may_run_twice and request.runs.worker == lane.worker and isinstance(other, Member)):
            return False
        lately = now - other.pool.limits.try_timeout_s
        return other.lanes is None or other.lanes.was_blocked_at < lately

    def on_unblocked(self, event: WorkerUnblocked, now: float) -> None:
        """Let the worker take requests again."""
        member = self._core.pools.find(event.worker)
        if member is None or member.lanes is None or not member.lanes.is_blocked:
            return
        self._core.timers.cancel(member.alarm)
        member.lanes.is_blocked = False
        member.lanes.blocker = None
        self._core.pools.update_room(member)

    def on_cancel_ignored(self, event: CancelIgnored, now: float) -> None:
        """Kill the process if that costs no other request its work. Until then, have it replaced.
        One that gets no replacement beside it runs empty."""
        lane = self._core.pools.find(event.worker)
        assert lane is not None
        member = lane.process
        lanes = member.lanes
        assert lanes is not None
        others = [one for one in lanes.running if one.state is not State.CANCELLED]
        if not member.can_be_killed:
            if len(lanes.running) - len(others) == lanes.limit:
                self._set_stuck(member, lanes)
        elif any(now < event.streams_end_at or not one.may_never_end for one in others):
            self._workers.replace(lane)
            if not member.may_have_successor:
                self._set_stuck(member, lanes)
            lane.try_alarm = self._core.timers.set(now + LOOK_AGAIN_S, event)
        else:
            self._workers.kill(member, Why.DIED, now, is_unneeded=event.is_unneeded)

    def _set_stuck(self, member: Member, lanes: Lanes[Member]) -> None:
        if not lanes.is_stuck:
            lanes.is_stuck = True
            self._withdraw(member)

    def on_closing(self, event: WorkerClosing, now: float) -> None:
        member = self._core.pools.find(event.worker)
        if member is not None and member.lanes is not None:
            member.lanes.is_closing = True
            member.lanes.limit_streams(now + self._core.limits.deadline_s)
            self._withdraw(member)

    def _withdraw(self, member: Member) -> None:
        if member.state is not State.OVERDUE:
            self._core.timers.cancel(member.alarm)  # it may be ejected
            member.alarm = None
        self._core.pools.move(member, Signal.WITHDRAWN)
