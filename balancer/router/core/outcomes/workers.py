"""Handle worker processes that come and go.

A process joins in two steps: it connects, and is then reported as ready, usually after it has
answered a first ping. It leaves in one of two ways:

- It is retired, because it is not needed any more. It finishes its requests, and is then released.
- It is lost, because it has died or we kill it. Its attempts fail, and ``failover.py`` decides what
  becomes of their requests.

A successor takes over its slot when it is ready, which retires the older process, or as soon as the
older process is lost. A pool with ``stop_first`` has no successors. There the slot is *vacated*,
and stays empty until the older process has ended and the next has started.

If a process with lanes is lost, so are all its lanes. Where a worker without lanes would be killed
because of its request, only the request in the lane is cancelled.

``pools/worker_states.py`` has the states, and ``replies.py`` handles the replies.
"""

from collections.abc import Container
from dataclasses import replace

from balancer.protocol.pool_settings import Policy
from balancer.protocol.vocabulary import AttemptFailure, WorkerId
from balancer.router.core.actions import Cancel, Kill, Readmitted, Released, Replace
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import SlotVacated, WorkerConnected, WorkerLost, WorkerReady
from balancer.router.core.outcomes.failover import Failover
from balancer.router.core.outcomes.unwinding import is_last_run
from balancer.router.core.pools.assignment import Assignment
from balancer.router.core.pools.lanes import Lanes
from balancer.router.core.pools.policies import assume_slowest
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.spare_slots import Spare
from balancer.router.core.pools.worker_states import Signal, State
from balancer.router.core.requests.containment import is_fault_of_slot
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.timer_events import CancelIgnored, EjectionEnded, HangConfirmed


class Workers:
    """Adds worker processes to their pools, and removes them.

    A ``Worker`` is the record of a slot's process, and is reused for the slot's next process. A
    successor has a record of its own. The record's ``assignment`` says which requests the process
    runs.
    """

    def __init__(self, core: CoreState, requests: Requests, failover: Failover) -> None:
        self._core = core
        self._requests = requests
        self._failover = failover

    # --- a worker comes ---------------------------------------------------------------------------

    def on_connected(self, event: WorkerConnected, now: float) -> None:
        """Record a new process, in its slot or as a successor. If our launcher has started the
        process, set the timer that kills it unless it gets ready in time."""
        pools = self._core.pools
        worker = pools.find_slot_for(event.worker)
        if worker is None:
            return
        if event.beside_older and worker.state is not State.DOWN:
            worker = pools.add_successor(event.worker, worker)
        else:
            # The new process is no successor, so the slot's older processes must be dead, even if
            # their deaths have not been reported yet.
            for older in (*pools.successors(event.worker.slot), worker):
                self._lose(older, AttemptFailure.DIED, now)
            pools.fill(worker, event.worker)
        worker.host = event.host
        worker.has_supervisor = event.has_supervisor
        worker.takes_kill_orders = event.takes_kill_orders
        pools.move(worker, Signal.CONNECTED)
        if worker.is_ours:
            ends_at = now + worker.pool.limits.first_ping_timeout_s
            worker.timer = self._core.timers.set(ends_at, HangConfirmed(event.worker))

    def on_ready(self, event: WorkerReady, now: float) -> None:
        """Let a process take requests. If it is a successor, retire the older process of its
        slot."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.state is not State.CONNECTING:
            return
        self._core.timers.cancel(worker.timer)
        worker.timer = None
        worker.idle_since = now
        worker.batching = event.batching
        worker.task_timeouts_s = event.task_timeouts_s
        if event.lanes > 1:
            worker.lanes = Lanes(event.lanes)
        older = self._core.pools.take_over_slot(worker)
        if older is not None:
            self._retire(older, now)
        if worker.pool.settings.policy is Policy.FASTEST:
            assume_slowest(worker)
        if max(1, event.lanes) != worker.pool.concurrency:
            limits = [one.lanes.limit for one in worker.pool.workers.values() if one.lanes]
            worker.pool.concurrency = max(limits, default=1)
            self._core.pools.must_reschedule = True  # suspects wait differently for lanes
        self._core.pools.move(worker, Signal.READY)

    def on_ejection_ended(self, event: EjectionEnded, now: float) -> None:
        """Let a worker take requests again, after it was paused for a while because of its
        failures."""
        worker = self._core.pools.find(event.worker)
        assert worker is not None
        self._core.actions.append(Readmitted(event.worker, event.after_errors))
        self._core.pools.move(worker, Signal.READMITTED)

    # --- a worker is retired ----------------------------------------------------------------------

    def on_slot_retired(self, slot: str, now: float) -> None:
        """Remove a slot, and let its process finish its requests."""
        for worker in self._core.pools.remove(slot):
            self._retire(worker, now)

    def on_slot_vacated(self, event: SlotVacated, now: float) -> None:
        """Let a process finish its requests, and leave its slot empty. New requests for the slot
        wait for its next process."""
        worker = self._core.pools.vacate(event.worker)
        if worker is not None:
            self._retire(worker, now)

    def on_slot_spare(self, slot: str, pool: Pool, state: Spare, now: float) -> None:
        """Retire the slot's process, if it has one, and keep the slot as a spare
        (``scaling.py``)."""
        for worker in self._core.pools.make_spare(slot, pool, state):
            self._retire(worker, now)

    def _retire(self, worker: Worker, now: float) -> None:
        """Send a worker no new requests. Release it now if it has none, else after its reply."""
        if worker.state is State.DOWN:
            return
        self._core.timers.cancel(worker.timer)
        if worker.lanes is not None:
            worker.lanes.limit_streams(now + self._core.limits.wait_s)
            # A process with lanes can be IDLE while some lanes still run requests, and RETIRED
            # would take an IDLE process down at once. After WITHDRAWN it becomes DRAINING instead,
            # and ``update_room`` below takes it down if it is empty.
            self._core.pools.move(worker, Signal.WITHDRAWN)
        self._core.pools.move(worker, Signal.RETIRED)
        if worker.lanes is not None:
            self._core.pools.update_room(worker)
        if worker.state is State.DRAINING:
            self._core.pools.keep_aside(worker)
        else:
            self.release(worker)

    def replace(self, lane: Worker) -> None:
        """Ask the launcher for a successor to the process in which this lane has ignored its
        cancellation. The process may meanwhile finish its other requests.

        No successor is requested if the process is being replaced already, if its slot may have
        only one process at a time, or if the pool already has as many replaced processes as it has
        workers.
        """
        worker = lane.process
        assignment = lane.assignment
        assert assignment is not None
        if worker.state is State.DRAINING or worker.is_replaced:
            assignment.is_replaced = worker.may_have_successor
        elif worker.may_have_successor and self._core.pools.may_replace_another(worker.pool):
            assignment.is_replaced = True
            self._core.actions.append(Replace(worker.id, assignment.requests))

    def release(self, worker: Worker) -> None:
        """Have the balancer disconnect from a retired worker that has no request left."""
        self._core.timers.cancel(worker.timer)
        self._core.timers.cancel(worker.attempt_timer)
        self._drop_lanes(worker)
        self._core.actions.append(Released(worker.id))

    # --- a worker is lost -------------------------------------------------------------------------

    def on_lost(self, event: WorkerLost, now: float) -> None:
        """Handle a worker that has died or cannot be reached."""
        worker = self._core.pools.find(event.worker)
        if worker is None:  # we may have killed it
            self._core.killed_runs.pop(event.worker, None)
            self._failover.on_run_ended(event.worker, now, is_certain=not event.is_silent)
            return
        unreached = set()
        begun: list[Request] = []
        for holder in worker.at_work():
            assert holder.assignment is not None
            if not has_begun(holder, event):
                unreached.add(holder.id)
            for request in self._requests.open_of(holder.assignment):
                if worker.host:
                    request.placement.lost_hosts |= {worker.host}
                if holder.id not in unreached and request.runs.is_tried_by(holder.id):
                    begun.append(request)
        worker.exit = event.exit
        if begun and not event.is_silent:
            _record_death(worker, begun, event)
        self._lose(worker, AttemptFailure.DIED, now, is_silent=event.is_silent, unreached=unreached)
        self._promote_successor(event.worker.slot)

    def on_slot_removed(self, slot: str, now: float) -> None:
        """Remove a slot at once, and treat its process as dead."""
        for worker in self._core.pools.remove(slot):
            self._lose(worker, AttemptFailure.DIED, now)

    def kill(
        self, worker: Worker, failure: AttemptFailure, now: float, *, is_unneeded: bool = False
    ) -> None:
        """Have the worker killed, and treat it as dead from now on. If ``worker`` is a lane, cancel
        only its request. ``is_unneeded`` means that the run is not known to hang, but no client
        waits for it any more."""
        assignment = worker.assignment
        requests = assignment.requests if assignment is not None else ()
        lanes = worker.process.lanes
        causes = _assignments_of([worker])
        if lanes is not None and not worker.is_lane:
            causes = _assignments_of(_causes_of_kill(lanes))
            requests = tuple([cause.requests[0] for cause in causes])
        exceeded_s: float | None = None
        if causes and causes[0].limits.exceeds_task_limit(now):
            exceeded_s = causes[0].limits.task_timeout_s
        fix = causes[0].fix_for_call if causes else ""
        is_blocked = lanes is not None and lanes.is_blocked
        if worker.is_lane:
            order = Cancel(worker.id, requests, is_unneeded, exceeded_s, is_blocked, fix)
            self._core.actions.append(order)
            self._cancel(worker, order, now)
            return
        calls = [call for one in _assignments_of(worker.at_work()) for call in one.calls]
        self._core.killed_runs[worker.id] = calls
        position = len(self._core.actions)
        self._lose(worker, failure, now, is_killed=True)
        # Only now is it known whether the requests will run again. The kill must still come before
        # the actions that ``_lose`` has added.
        may_unwind = (
            assignment is not None
            and (is_unneeded or not assignment.is_abandoned)
            and all(map(is_last_run, self._requests.open_of(assignment)))
        )
        kill = Kill(worker.id, requests, is_unneeded, exceeded_s, is_blocked, may_unwind, fix)
        self._core.actions.insert(position, kill)
        self._promote_successor(worker.slot)

    def _cancel(self, lane: Worker, order: Cancel, now: float) -> None:
        """Mark a lane as cancelled, and fail its attempt. The lane stays occupied until the worker
        replies in it, and a timer notices if that reply does not come."""
        assignment = lane.assignment
        assert assignment is not None
        limits = lane.pool.limits
        self._core.pools.move(lane, Signal.CANCELLED)
        # A stream is open only while its lane has the very same assignment object. So giving the
        # lane a copy ends the stream, if there is one.
        lane.assignment = replace(assignment)
        ignored = CancelIgnored(lane.id, order.is_unneeded, now + limits.wait_s)
        grace_s = 0.0 if order.is_blocked else limits.cancel_grace_s
        self._core.timers.cancel(lane.attempt_timer)
        lane.attempt_timer = self._core.timers.set(now + grace_s, ignored)
        self._fail_attempts(lane, assignment, AttemptFailure.TIMEOUT, now, is_ending=True)

    def _lose(
        self,
        worker: Worker,
        failure: AttemptFailure,
        now: float,
        *,
        is_killed: bool = False,
        is_silent: bool = False,
        unreached: Container[WorkerId] = (),
    ) -> None:
        """Mark a worker or lane as dead, cancel its timers, and fail the attempts that it was
        running.

        ``is_killed`` means that the process is yet to end. ``is_silent`` means that the worker's
        host has stopped answering, so that its requests are not to blame. ``unreached`` has the ids
        of the worker or its lanes, if their requests have not reached them.
        """
        if worker.state is State.DOWN:
            return
        self._core.pools.move(worker, Signal.LOST)
        self._core.timers.cancel(worker.timer)
        self._core.timers.cancel(worker.attempt_timer)
        assignment = worker.assignment
        if assignment is not None:
            worker.assignment = None
            its_failure = AttemptFailure.UNDELIVERED if worker.id in unreached else failure
            self._fail_attempts(worker, assignment, its_failure, now, is_killed, is_silent)
        for lane in worker.at_work():
            self._lose(
                lane, failure, now, is_killed=is_killed, is_silent=is_silent, unreached=unreached
            )
        self._drop_lanes(worker)
        if not (is_killed or worker.is_lane):
            self._failover.on_run_ended(worker.id, now, is_certain=not is_silent)

    def _drop_lanes(self, worker: Worker) -> None:
        """Forget the lanes of a process that is down, if it has any."""
        if worker.lanes is not None:
            for lane in worker.lanes.free:
                self._core.timers.cancel(lane.attempt_timer)
                self._core.pools.move(lane, Signal.LOST)
            worker.lanes = None

    def _fail_attempts(
        self,
        worker: Worker,
        assignment: Assignment,
        failure: AttemptFailure,
        now: float,
        is_ending: bool,
        is_silent: bool = False,
    ) -> None:
        """Fail the attempts of a lost worker or a cancelled lane, unless they have failed
        before."""
        for request in self._requests.tried_by(worker.id, assignment):
            self._failover.fail_attempt(
                request, worker, failure, now, is_ending=is_ending, is_silent=is_silent
            )

    def _promote_successor(self, slot: str) -> None:
        """Give the slot of a lost worker to its newest successor, if there is one."""
        pools = self._core.pools
        current = pools.current(slot)
        if current is not None and current.state is State.DOWN:
            newest = max(pools.successors(slot), key=lambda one: one.id, default=None)
            if newest is not None:
                pools.take_over_slot(newest)


def _record_death(worker: Worker, requests: list[Request], loss: WorkerLost) -> None:
    """Record in the pool and in these requests that the worker has died while it ran them."""
    if worker.slot in worker.pool.workers:
        is_explained = all(_explains_death(one, worker.slot) for one in requests)
        worker.pool.losses.record_death(worker.slot, is_explained=is_explained)
    for request in requests:
        if loss.is_over_memory:
            request.history = replace(request.history, over_memory=worker.slot)
        if (loss.is_crash or loss.is_over_memory) and not is_fault_of_slot(worker, request):
            request.suspicion = replace(request.suspicion, has_crashed=True)


def _explains_death(request: Request, slot: str) -> bool:
    """Return True if the request is a suspect, or a worker of this slot has died with it before."""
    deaths = (one for one in request.history.tried if one.why is AttemptFailure.DIED)
    return request.suspicion.is_suspect or any(one.worker == slot for one in deaths)


def has_begun(holder: Worker, loss: WorkerLost) -> bool:
    """Return True if a lost worker, or this lane of it, may have begun its assignment. A stream has
    begun with its first chunk, even if the worker has not read the request for the next one."""
    is_streaming = holder.assignment is not None and holder.assignment.limits.is_next_chunk
    return is_streaming or not (loss.undelivered or holder.id.lane in loss.undelivered_lanes)


def _assignments_of(workers: list[Worker]) -> list[Assignment]:
    return [worker.assignment for worker in workers if worker.assignment is not None]


def _causes_of_kill(lanes: Lanes[Worker]) -> list[Worker]:
    """Return the lanes whose requests the log names as the cause when their process is killed."""
    if not lanes.is_blocked:
        return [lane for lane in lanes.running if lane.state is State.CANCELLED]
    return list(lanes.running) if lanes.blocker is None else [lanes.blocker]
