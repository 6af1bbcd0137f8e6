"""Handle the faults that concern all lanes of a worker, although its process lives.

- Its event loop is **blocked**. It gets no new requests until the loop runs again, and is killed
  after ``try_timeout``.
- A request **ignores its cancellation**, as a thread must. The process is replaced, and killed when
  its other requests have ended. One that cannot be killed goes on with the lanes that are left.
- It is **closing**: it ends by itself after the requests that it has.

A loop counts as blocked after 2 s, or after half of a ``try_timeout`` below 4 s. Its other requests
then go only to a worker with room whose loop runs well. If no single request is the cause, the log
has the stack at the kill.
"""

from balancer.core.core_state import CoreState
from balancer.core.events import (
    BlockConfirmed,
    CancelIgnored,
    Replace,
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
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.isolation import Isolation
from balancer.core.scheduling.scheduler import Scheduler
from balancer.core.scheduling.worker_choice import choose


class LaneFaults:
    """Takes workers with lanes out of the rotation, and has them replaced or killed."""

    def __init__(
        self,
        core: CoreState,
        requests: Requests,
        scheduler: Scheduler,
        isolation: Isolation,
        workers: Workers,
        timeouts: Timeouts,
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._isolation = isolation
        self._workers = workers
        self._timeouts = timeouts

    # --- a blocked loop ---------------------------------------------------------------------------

    def on_blocked(self, event: WorkerBlocked, now: float) -> None:
        """Send the worker no new requests. If one request is known to block it, send the others to
        workers that have room."""
        member = self._core.pools.find(event.worker)
        if member is None or member.lanes is None or member.lanes.is_blocked:
            return
        lanes = member.lanes
        kill_at = now + max(0.0, self._core.limits.try_timeout_s - event.blocked_s)
        lanes.block_alarm = self._core.timers.set(kill_at, BlockConfirmed(event.worker))
        lanes.has_blocked_at = now
        lanes.blocker = next((one for one in lanes.running if one.worker.lane == event.lane), None)
        self._withdraw(member)
        for lane in list(lanes.running) if lanes.blocker is not None else []:
            self._leave_blocked(lane, lanes, now)
        self._scheduler.reschedule_all(now)

    def _leave_blocked(self, lane: Member, lanes: Lanes[Member], now: float) -> None:
        held = lane.held
        assert held is not None
        for request in self._requests.open_of(held):
            if lane is lanes.blocker:
                self._isolation.record_blocker(request)
                continue
            may_run_twice = not (request.arrival.once or request.arrival.exclusive)
            is_only_run = not request.runs.overdue and request.runs.beside is None
            is_in_time = lane.state is State.BUSY and request.runs.worker == lane.worker
            if (
                may_run_twice
                and is_only_run
                and is_in_time
                and self._has_better_worker(request, now)
            ):
                self._timeouts.time_out(lane, held, now)

    def _has_better_worker(self, request: Request, now: float) -> bool:
        """Return True if another worker would take the request now, and its loop has not been
        blocked lately. Where all requests block, each would else run twice."""
        member = choose(request)
        if not isinstance(member, Member):
            return False
        lately = now - self._core.limits.try_timeout_s
        return member.lanes is None or member.lanes.has_blocked_at < lately

    def on_unblocked(self, event: WorkerUnblocked, now: float) -> None:
        """Let the worker take requests again."""
        member = self._core.pools.find(event.worker)
        if member is None or member.lanes is None or not member.lanes.is_blocked:
            return
        lanes = member.lanes
        self._core.timers.cancel(lanes.block_alarm)
        lanes.block_alarm = None
        lanes.blocker = None
        self._core.pools.update_room(member)
        self._scheduler.reschedule_all(now)

    def on_block_confirmed(self, event: BlockConfirmed, now: float) -> None:
        member = self._core.pools.find(event.worker)
        assert member is not None
        if member.can_be_killed:
            self._kill(member, now, is_unneeded=False)

    # --- a request that cannot be cancelled -------------------------------------------------------

    def on_cancel_ignored(self, event: CancelIgnored, now: float) -> None:
        """Kill the process if that costs no other request its work. Until then, have it replaced.
        Streams may never end, so they get as long as a request, unless their length is known."""
        lane = self._core.pools.find(event.worker)
        assert lane is not None
        held = lane.held
        member = lane.process
        lanes = member.lanes
        assert held is not None
        assert lanes is not None
        others = [one for one in lanes.running if one.state is not State.CANCELLED]
        if not member.can_be_killed:
            if len(lanes.running) - len(others) == lanes.limit:
                self._set_stuck(member, lanes)
            return
        if not lanes.is_blocked:
            keeps_streams = now < held.started_at + self._core.limits.deadline_s
            keeps_streams |= any(one.stalls_at is not None for one in others)
            if not any(keeps_streams or not one.is_streaming for one in others):
                self._kill(member, now, is_unneeded=event.is_unneeded)
                return
            if not (lanes.is_replaced or lanes.is_withdrawn or member.state is State.DRAINING):
                self._replace(member, lanes, lane)
        held.alarm = self._core.timers.set(now + LOOK_AGAIN_S, event)

    def _replace(self, member: Member, lanes: Lanes[Member], lane: Member) -> None:
        """Request another process. If none may run beside this one, let this one run empty."""
        assert lane.held is not None
        if member.is_ours and self._core.pools.has_place_beside(member.pool):
            lanes.is_replaced = True
            self._core.actions.append(Replace(member.worker, lane.held.requests))
        else:
            self._set_stuck(member, lanes)

    def _set_stuck(self, member: Member, lanes: Lanes[Member]) -> None:
        lanes.is_stuck = True
        self._withdraw(member)
        self._scheduler.must_reschedule = True

    # --- a worker that ends by itself -------------------------------------------------------------

    def on_closing(self, event: WorkerClosing, now: float) -> None:
        member = self._core.pools.find(event.worker)
        if member is not None and member.lanes is not None:
            member.lanes.is_closing = True
            member.lanes.limit_streams(now + self._core.limits.deadline_s)
            self._withdraw(member)
            self._scheduler.reschedule_all(now)

    def _withdraw(self, member: Member) -> None:
        self._core.timers.cancel(member.alarm)  # it may be ejected
        member.alarm = None
        self._core.pools.move(member, Signal.WITHDRAWN)

    def _kill(self, member: Member, now: float, *, is_unneeded: bool) -> None:
        self._workers.kill(member, Why.DIED, now, is_unneeded=is_unneeded)
        self._scheduler.must_reschedule = True
