"""Handle worker processes that come and go.

A *slot* is a worker's place in its pool, and one process after another fills it. A process comes in
two steps: it connects, and its link reports it ready, usually after a first ping. It goes in one of
two ways:

- It is *retired*, because it is not needed any more. It finishes its requests, and is released.
- It is *lost*, because it has died or we kill it. Its attempts fail, and ``failover_and_retry.py``
  decides what becomes of their requests.

A *successor* is a process that connects while the older one of its slot still works. It takes over
the slot when it is ready, which retires the older one, or as soon as the older one is lost. A pool
with ``stop_first`` has no successors: its slot is *vacated*, and stays empty for a while.

A process with lanes is lost with all of them. Where another worker is killed for one request, only
that lane is cancelled.

``pools/worker_states.py`` has the states, and ``replies.py`` handles the replies.
"""

from dataclasses import replace

from balancer.core.core_state import CoreState
from balancer.core.events import (
    Cancel,
    CancelIgnored,
    EjectionEnded,
    HangConfirmed,
    Kill,
    Readmitted,
    Released,
    Replace,
    SlotVacated,
    Why,
    WorkerConnected,
    WorkerLost,
    WorkerReady,
)
from balancer.core.outcomes.failover_and_retry import Failover
from balancer.core.outcomes.unwinding import is_last_run
from balancer.core.pool_settings import Policy
from balancer.core.pools.assignment import Assignment
from balancer.core.pools.lanes import Lanes
from balancer.core.pools.policies import assume_slowest
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.spare_slots import Spare
from balancer.core.pools.worker_states import Signal, State
from balancer.core.requests.requests import Requests


class Workers:
    """Adds worker processes to their pools, and removes them. A ``Member`` is the record of a
    slot's process, and is reused for the next one. A successor has its own. Its ``held`` says which
    requests the process runs."""

    def __init__(self, core: CoreState, requests: Requests, failover: Failover) -> None:
        self._core = core
        self._requests = requests
        self._failover = failover

    # --- a worker comes ---------------------------------------------------------------------------

    def on_connected(self, event: WorkerConnected, now: float) -> None:
        """Record a new process, in its slot or as a successor. If it is ours, limit its time to get
        ready."""
        pools = self._core.pools
        member = pools.find_slot_for(event.worker)
        if member is None:
            return
        if event.beside_older and member.state is not State.DOWN:
            member = pools.add_beside(event.worker, member)
        else:
            # A slot holds one process. The new one lives, so the older is dead, reported or not.
            for older in (*pools.successors(event.worker.slot), member):
                self._lose(older, Why.DIED, now)
            pools.fill(member, event.worker)
        member.host = event.host
        member.has_supervisor = event.has_supervisor
        member.takes_kill_orders = event.takes_kill_orders
        pools.move(member, Signal.CONNECTED)
        if member.is_ours:
            ends_at = now + member.pool.limits.first_ping_timeout_s
            member.alarm = self._core.timers.set(ends_at, HangConfirmed(event.worker))

    def on_ready(self, event: WorkerReady, now: float) -> None:
        """Let a process take requests. If it is a successor, retire the older one."""
        member = self._core.pools.find(event.worker)
        if member is None or member.state is not State.CONNECTING:
            return
        self._core.timers.cancel(member.alarm)
        member.alarm = None
        member.idle_since = now
        member.batching = event.batching
        member.task_timeouts_s = event.task_timeouts_s
        member.task_retries = event.task_retries
        if event.lanes > 1:
            member.lanes = Lanes(event.lanes)
        older = self._core.pools.take_over_slot(member)
        if older is not None:
            self._retire(older, now)
        if member.pool.settings.policy is Policy.FASTEST:
            assume_slowest(member)
        lanes = [one.lanes for one in member.pool.members.values()]
        member.pool.concurrency = max([one.limit for one in lanes if one is not None], default=1)
        self._core.pools.move(member, Signal.READY)

    def on_ejection_ended(self, event: EjectionEnded, now: float) -> None:
        """Let a worker take requests again that got none for a while because of its failures."""
        member = self._core.pools.find(event.worker)
        assert member is not None
        self._core.actions.append(Readmitted(event.worker, event.after_errors))
        self._core.pools.move(member, Signal.READMITTED)

    # --- a worker is retired ----------------------------------------------------------------------

    def on_slot_retired(self, slot: str, now: float) -> None:
        """Remove a slot, and let its process finish its requests."""
        for member in self._core.pools.remove(slot):
            self._retire(member, now)

    def on_slot_vacated(self, event: SlotVacated, now: float) -> None:
        """Let a process finish its requests. New ones wait for the next process of its slot."""
        member = self._core.pools.vacate(event.worker)
        if member is not None:
            self._retire(member, now)

    def on_slot_spare(self, slot: str, pool: Pool, state: Spare, now: float) -> None:
        """Do the same as for a retired slot, but let this one get a worker on demand."""
        for member in self._core.pools.make_spare(slot, pool, state):
            self._retire(member, now)

    def _retire(self, member: Member, now: float) -> None:
        """Send a worker no new requests. Release it now if it has none, else after its reply."""
        if member.state is State.DOWN:
            return
        self._core.timers.cancel(member.alarm)
        if member.lanes is not None:
            member.lanes.limit_streams(now + self._core.limits.deadline_s)
            self._core.pools.move(member, Signal.WITHDRAWN)  # its state does not say if it is empty
            self._offer_slot_to_neighbours(member)
        self._core.pools.move(member, Signal.RETIRED)
        if member.lanes is not None:
            self._core.pools.update_room(member)
        if member.state is State.DRAINING:
            self._core.pools.keep_aside(member)
        else:
            self.release(member)

    def _offer_slot_to_neighbours(self, member: Member) -> None:
        """Let the slot's next process take the requests that are late only because this one was
        blocked."""
        for lane in member.at_work():
            assert lane.held is not None
            for request in self._requests.open_of(lane.held):
                if lane.worker in request.runs.overdue and not request.suspicion.has_hung:
                    request.placement.excluded -= {member.slot}

    def replace(self, holder: Member) -> None:
        """Request a new process beside that of a slow worker or lane. Do nothing if the pool has an
        old process beside each slot, or if the slot has one process at a time."""
        member = holder.process
        held = holder.held
        assert held is not None
        if member.state is State.DRAINING or member.is_replaced:
            held.is_replaced = member.may_have_successor
        elif member.may_have_successor and self._core.pools.has_place_beside(member.pool):
            held.is_replaced = True
            self._core.actions.append(Replace(member.worker, held.requests))

    def release(self, member: Member) -> None:
        """Have the balancer disconnect from a retired worker that has no request left."""
        self._core.timers.cancel(member.alarm)
        self._core.timers.cancel(member.try_alarm)
        self._drop_lanes(member)
        self._core.actions.append(Released(member.worker))

    # --- a worker is lost -------------------------------------------------------------------------

    def on_lost(self, event: WorkerLost, now: float) -> None:
        """Handle a worker that has died or cannot be reached."""
        member = self._core.pools.find(event.worker)
        if member is None:
            return
        for held in _held_by(member.at_work()):
            for request in self._requests.open_of(held):
                if member.host:
                    request.placement.lost_hosts |= {member.host}
                if event.is_over_memory and not event.undelivered:
                    request.history = replace(request.history, over_memory=member.slot)
        why = Why.UNDELIVERED if event.undelivered else Why.DIED
        self._lose(member, why, now, is_silent=event.is_silent, undelivered=event.undelivered_lanes)
        self._promote_successor(event.worker.slot)

    def on_slot_removed(self, slot: str, now: float) -> None:
        """Remove a slot at once, and treat its process as dead."""
        for member in self._core.pools.remove(slot):
            self._lose(member, Why.DIED, now)

    def kill(self, member: Member, why: Why, now: float, *, is_unneeded: bool = False) -> None:
        """Have the worker killed, and treat it as dead from now on. If it is a lane, cancel only
        its request."""
        held = member.held
        requests = held.requests if held is not None else ()
        is_of_task = held is not None and held.terms.exceeds_task_limit(now)
        exceeded_s = held.terms.task_timeout_s if held is not None and is_of_task else None
        lanes = member.process.lanes
        is_blocked = lanes is not None and lanes.is_blocked
        if member.is_lane:
            order = Cancel(member.worker, requests, is_unneeded, exceeded_s, is_blocked)
            self._core.actions.append(order)
            self._cancel(member, order, now)
            return
        if lanes is not None:
            requests = tuple([held.requests[0] for held in _held_by(_causes_of_kill(lanes))])
        its_requests = self._requests.open_of(held) if held is not None else []
        may_run_again = [one.id for one in its_requests if not is_last_run(one, member)]
        worker, position = member.worker, len(self._core.actions)
        self._lose(member, why, now)
        # The loss may have ended a request, as at its last strike. The kill still comes first.
        may_unwind = held is not None and not any(map(self._requests.find, may_run_again))
        kill = Kill(worker, requests, is_unneeded, exceeded_s, is_blocked, may_unwind)
        self._core.actions.insert(position, kill)
        self._promote_successor(member.slot)

    def _cancel(self, lane: Member, order: Cancel, now: float) -> None:
        """Fail the attempt of a lane, which stays taken until the worker replies in it."""
        held = lane.held
        assert held is not None
        limits = lane.pool.limits
        self._core.pools.move(lane, Signal.CANCELLED)
        lane.held = replace(held)  # a stream is open only while its worker holds the same object
        ignored = CancelIgnored(lane.worker, order.is_unneeded, now + limits.deadline_s)
        grace_s = 0.0 if order.is_blocked else limits.hang_kill_after_s
        self._core.timers.cancel(lane.try_alarm)
        lane.try_alarm = self._core.timers.set(now + grace_s, ignored)
        self._fail_attempts(lane, held, Why.TIMEOUT, now, False)

    def _lose(
        self,
        member: Member,
        why: Why,
        now: float,
        *,
        is_silent: bool = False,
        undelivered: tuple[int, ...] = (),
    ) -> None:
        """Mark a worker as dead, and cancel its timers. ``is_silent`` means that its host has
        stopped answering, so that its requests are not to blame. The requests of the lanes in
        ``undelivered`` have not reached it."""
        if member.state is State.DOWN:
            return
        self._core.pools.move(member, Signal.LOST)
        self._core.timers.cancel(member.alarm)
        self._core.timers.cancel(member.try_alarm)
        held = member.held
        if held is not None:
            member.held = None
            self._fail_attempts(member, held, why, now, is_silent)
        for lane in member.at_work():
            its_why = Why.UNDELIVERED if lane.worker.lane in undelivered else why
            self._lose(lane, its_why, now, is_silent=is_silent)
        self._drop_lanes(member)

    def _drop_lanes(self, member: Member) -> None:
        """Forget the lanes of a process that is down, if it has any."""
        if member.lanes is not None:
            for lane in member.lanes.free:
                self._core.timers.cancel(lane.try_alarm)
                self._core.pools.move(lane, Signal.LOST)
            member.lanes = None

    def _fail_attempts(
        self, member: Member, held: Assignment, why: Why, now: float, is_silent: bool
    ) -> None:
        """Fail the attempts that a lost worker was running. If one had timed out already, only end
        the wait for its late answer."""
        is_alone = len(held.requests) == 1 and not is_silent
        if member.state is State.DOWN and member.process.load > 1:
            is_alone = False
        for request in self._requests.open_of(held):
            if member.worker in request.runs.overdue:
                if member.is_lane:
                    request.placement.excluded -= {member.slot}  # this run is over
                self._failover.end_overdue(request, member.worker, why, now, is_alone=is_alone)
            elif request.runs.is_tried_by(member.worker):
                self._failover.fail_try(request, member, why, now, is_silent=is_silent)

    def _promote_successor(self, slot: str) -> None:
        """Give the slot of a lost worker to its newest successor, if there is one."""
        pools = self._core.pools
        current = pools.current(slot)
        if current is not None and current.state is State.DOWN:
            newest = max(pools.successors(slot), key=lambda one: one.worker, default=None)
            if newest is not None:
                pools.take_over_slot(newest)


def _held_by(members: list[Member]) -> list[Assignment]:
    return [member.held for member in members if member.held is not None]


def _causes_of_kill(lanes: Lanes[Member]) -> list[Member]:
    """Return the lanes that the log is to name when their process is killed."""
    if not lanes.is_blocked:
        return [lane for lane in lanes.running if lane.state is State.CANCELLED]
    return list(lanes.running) if lanes.blocker is None else [lanes.blocker]
