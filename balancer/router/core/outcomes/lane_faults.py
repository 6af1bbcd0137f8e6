"""Handle the faults that concern all lanes of a worker, although its process lives.

- The worker's event loop is **blocked**. The worker gets no new requests until the loop runs again.
  Its requests stay with it until their limits, because their threads may still be running.
- A request **ignores its cancellation**, as it must if it runs in a thread or blocks the loop. The
  process is replaced, and is killed when its other requests have ended. Only then does the request
  go on. A process that cannot be killed goes on with its remaining lanes.
- A remote worker is **silent**: nothing arrives from it, not even the answer to a heartbeat. It
  keeps its requests, and gets no new ones until it answers again.
- The worker is **closing**: it takes no new request, and exits when its running requests are done.

A loop counts as blocked after 2 s, or after half of ``try_timeout`` if that is shorter. If it stays
blocked, the process is killed when the last of its requests has run out of time. Without
requests, it is killed after ``Limits.first_ping_timeout_s``. An ASGI stream that waits for events
has no deadline of its own, so its time is counted from the moment when the loop became blocked.
"""

from balancer.protocol.vocabulary import AttemptFailure
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import (
    SilenceChanged,
    WorkerBlocked,
    WorkerClosing,
    WorkerUnblocked,
)
from balancer.router.core.outcomes.failover import Failover
from balancer.router.core.outcomes.timeouts import LOOK_AGAIN_S
from balancer.router.core.outcomes.workers import Workers
from balancer.router.core.pools.lanes import Lanes
from balancer.router.core.pools.pool import Worker
from balancer.router.core.pools.worker_states import Signal, State
from balancer.router.core.timer_events import CancelIgnored, HangConfirmed


class LaneFaults:
    """Stops sending requests to workers with these faults, and has them replaced or killed."""

    def __init__(self, core: CoreState, workers: Workers, failover: Failover) -> None:
        self._core = core
        self._workers = workers
        self._failover = failover

    def on_blocked(self, event: WorkerBlocked, now: float) -> None:
        """Send no new requests to a worker whose event loop is blocked."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.lanes is None or worker.lanes.is_blocked:
            return
        lanes = worker.lanes
        lanes.is_blocked = True
        lanes.blocker = next((one for one in lanes.running if one.id.lane == event.lane), None)
        self._withdraw(worker)
        # Background work may block the loop while the worker runs no request. No request's timeout
        # would then get the worker killed, so the blocked loop has a timer of its own.
        if worker.can_be_killed:  # the timer can only lead to a kill
            ends_at = now + worker.pool.limits.first_ping_timeout_s
            worker.timer = self._core.timers.set(ends_at, HangConfirmed(event.worker))

    def on_unblocked(self, event: WorkerUnblocked, now: float) -> None:
        """Let a worker take requests again, because its event loop runs again."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.lanes is None or not worker.lanes.is_blocked:
            return
        self._core.timers.cancel(worker.timer)
        worker.lanes.is_blocked = False
        worker.lanes.blocker = None
        self._core.pools.update_room(worker)

    def on_silence_changed(self, event: SilenceChanged, now: float) -> None:
        """Send no new requests to a remote worker for as long as it is silent."""
        process = self._core.pools.find(event.worker)
        if process is not None and process.lanes is not None:
            if event.is_silent and not process.lanes.is_withdrawn:
                self._withdraw(process)
            process.lanes.is_silent = event.is_silent
            self._core.pools.update_room(process)

    def on_cancel_ignored(self, event: CancelIgnored, now: float) -> None:
        """Handle a lane that goes on running its request, although it was told to cancel it.

        Only a kill can stop that run. The process is killed as soon as that costs no other request
        its work, except that a stream which may never end is waited for only until
        ``streams_end_at``. Until the kill, a replacement is requested. If no replacement may start
        while the process lives, the process gets no new requests, so that it becomes empty. A
        process that cannot be killed takes requests until all its lanes are stuck.
        """
        lane = self._core.pools.find(event.worker)
        assert lane is not None
        worker = lane.process
        lanes = worker.lanes
        assert lanes is not None
        others = [one for one in lanes.running if one.state is not State.CANCELLED]
        if not worker.can_be_killed:
            if len(lanes.running) - len(others) == lanes.limit:
                self._set_stuck(worker, lanes)
            self._core.pools.note_reply(lane)  # or a suspect would count as running for ever
            self._failover.on_run_ended(lane.id, now, is_certain=False)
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
            worker.lanes.limit_streams(now + self._core.limits.wait_s)
            self._withdraw(worker)

    def _withdraw(self, worker: Worker) -> None:
        """Stop sending new requests to a process with lanes."""
        if worker.state is not State.OVERDUE:
            self._core.timers.cancel(worker.timer)  # it may be set for the end of an ejection
            worker.timer = None
        self._core.pools.move(worker, Signal.WITHDRAWN)
