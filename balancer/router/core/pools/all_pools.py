"""The balancer's record of all its pools: which workers exist, and which of them are idle.

``pool.py`` explains the terms.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import NO_SETTINGS, Policy, PoolSettings
from balancer.protocol.vocabulary import WorkerId
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.spare_slots import Spare
from balancer.router.core.pools.worker_states import (
    IN_ROTATION,
    LEAVING,
    WORKER_TRANSITIONS,
    Signal,
    State,
)

_UNUSABLE = {State.DOWN, State.CONNECTING, State.OVERDUE}


class Pools:
    """All pools and their workers. Only this class changes the state of a worker."""

    def __init__(
        self, names: Iterable[str], settings: Mapping[str, PoolSettings] = NO_SETTINGS
    ) -> None:
        self._pools: dict[str, Pool] = {}
        self._configured: dict[str, None] = {}
        self.order: tuple[Pool, ...] = ()
        """The pools in the order in which they are asked."""
        self.have_overflow = False
        """True if some pool has a fallback pool."""
        self.have_range = False
        """True if some pool has a range, or had one before a reload."""
        self.must_reschedule = False
        """True if the waiting requests must be scheduled again, because the workers available to
        them may have changed. The dispatcher acts on the flag after each event."""
        self.has_changed = False
        """True if a worker or slot has come or gone. Unless ``must_reschedule`` is set, too, each
        waiting request is still in the right queue, and only the idle workers must be served."""
        self.avoided_max = 0
        """No waiting request avoids more slots than this. So of any larger group of workers,
        each waiting request may use at least one."""
        self.loading: Mapping[str, bool] = {}
        """For each slot whose worker the launcher does not start: True if a process is known to be
        starting there. The event ``EndpointsLoading`` sets this."""
        self.arrange(names, settings)
        self._workers: dict[str, Worker] = {}
        """The current worker of each slot, for all pools."""
        self._newest: dict[str, int] = {}
        """The highest incarnation that each slot has had since it was added, even if that process
        is dead. It is kept in order to ignore an older process that connects late."""
        self._up: dict[WorkerId, Worker] = {}
        """All workers and lanes that are not down, by their ids."""
        self.find: Callable[[WorkerId], Worker | None] = self._up.get
        """A function that returns the worker or lane with exactly this id, or None if it is down.
        So an event about a dead process never finds the process that has replaced it."""
        self._aside: dict[WorkerId, Worker] = {}
        """The living processes that are not in a slot: successors that are not ready yet, and
        retired workers that still finish their requests."""

    def __iter__(self) -> Iterator[Pool]:
        return iter(self.order)

    def __repr__(self) -> str:
        return ", ".join(repr(worker) for worker in (*self.workers(), *self._aside.values()))

    @property
    def is_settled(self) -> bool:
        """Return True if the dispatcher has acted on all changes."""
        return not (self.must_reschedule or self.has_changed)

    def workers(self) -> Iterator[Worker]:
        return iter(self._workers.values())

    def at_work(self) -> list[Worker]:
        """Return all workers and lanes that have an assignment, even if they have left their
        pool."""
        return [worker for worker in self._up.values() if worker.assignment is not None]

    def __len__(self) -> int:
        return len(self._workers)

    def count_lanes(self) -> int:
        """Return how many requests all workers take at once, those that are down included."""
        return sum(len(pool.workers) * pool.concurrency for pool in self.order)

    def count_batch_places(self) -> int:
        """Return how many requests all workers would run at once if each had the largest batch."""
        return sum(len(pool.workers) * pool.concurrency * pool.limits.batch_max for pool in self)

    def derive_limits(self, limits: Limits) -> None:
        """Give each pool its limits: the cluster's ``limits``, overridden by the pool's own
        settings."""
        for pool in self._pools.values():
            pool.limits = replace(limits, **dict(pool.settings.own_limits))

    def arrange(self, names: Iterable[str], settings: Mapping[str, PoolSettings]) -> None:
        """Apply the configured order and settings of the pools. A pool that is no longer configured
        stays at the end, with its old settings, as long as it has workers."""
        known = self._pools
        wanted = dict.fromkeys(names)
        order = dict.fromkeys([*wanted, *known])
        self._pools = {name: known.get(name) or Pool(name) for name in order}
        self._configured = wanted
        self.must_reschedule = True
        self.update_order()
        for pool in [self._pools[name] for name in wanted]:
            pool.settings = settings.get(pool.name) or PoolSettings()
            pool.overflow = self._pools.get(pool.settings.overflow or "")
        self.have_overflow = any(pool.overflow is not None for pool in self.order)
        self.have_range |= any(pool.settings.range is not None for pool in self.order)

    def _note_change(self, pool: Pool) -> None:
        """Note a change in the pool. While enough of its workers stay in rotation, the same
        requests wait for the pool as before."""
        self.has_changed = True
        self.must_reschedule |= pool.serving <= self.avoided_max

    def _note_move(self, worker: Worker, before: State) -> None:
        """Note that a worker has changed its state. The pool must not count the worker in either
        state at this moment.

        In an outage, hundreds of workers make the same change, such as from down to connecting.
        Only the first and the last of them change what a request can wait for.
        """
        others = min(len(worker.pool.unavailable[one]) for one in (before, worker.state))
        is_same = self.will_serve(worker, before) == self.will_serve(worker, worker.state)
        if others <= self.avoided_max or not is_same:
            self._note_change(worker.pool)

    def will_serve(self, worker: Worker, state: State) -> bool:
        """Return True if the worker, in this state, can be expected to take requests: it is idle,
        busy or loading. A worker that does not reply counts only if it can be killed, because it
        will then either reply or be replaced."""
        if state is State.DOWN:
            return self.loading.get(worker.slot, worker.is_ours)
        if state is State.OVERDUE:
            return worker.can_be_killed
        return state is not State.CONNECTING or worker.is_ours

    def set_loading(self, slots: Mapping[str, bool]) -> None:
        """Record in which slots a process is starting that our launcher does not start."""
        before, self.loading = self.loading, slots
        for pool in self._pools.values():
            pool.loading = slots
        for slot, _ in before.items() ^ slots.items():
            self.must_reschedule = True
            if (worker := self._workers.get(slot)) is not None:
                self._update_losses(worker)

    def note_suspect(self, worker: Worker) -> None:
        """Note that a worker or lane has got a suspect. The next suspect may then have to look for
        its last resort in another pool."""
        worker.pool.losses.add_suspect(worker.slot, worker.id.lane)
        self.must_reschedule |= bool(worker.pool.unavailable[State.EJECTED])

    def note_reply(self, worker: Worker) -> None:
        """Note that a worker or lane has replied, which may let a suspect go on."""
        pool = worker.pool
        is_in_slot = pool.workers.get(worker.slot) is worker.process
        if is_in_slot and pool.losses.record_reply(worker.slot, worker.id.lane):
            self._note_change(pool)

    def _update_losses(self, worker: Worker) -> None:
        """Record whether the slot of this worker, which is its current one, is being replaced."""
        losses, slot, state = worker.pool.losses, worker.slot, worker.state
        is_unusable = slot in losses.absent and state in _UNUSABLE
        is_away = is_unusable and self.will_serve(worker, state)
        losses.set_away(slot, is_away)
        if state is State.DOWN or (is_unusable and not is_away and worker.lanes is None):
            losses.forget_suspects(slot)

    def named(self, name: str) -> Pool:
        return self._pools[name]

    def update_order(self, leaving: str = "") -> bool:
        """Compute ``order`` again, and return True if it has changed. A pool that is no longer
        configured is left out once it has no worker, not counting the slot ``leaving``, which is
        about to be removed."""
        before = self.order
        self.order = tuple(
            pool
            for pool in self._pools.values()
            if pool.name in self._configured or pool.workers.keys() - {leaving}
        )
        return self.order != before

    # --- slots and their processes ----------------------------------------------------------------

    def add(self, slot: str, pool_name: str, *, is_ours: bool = True) -> None:
        """Add a slot to a pool, with a worker that is down until its process connects. Do nothing
        if the slot has a worker already."""
        if slot not in self._workers:
            pool = self._pools[pool_name]
            worker = Worker(slot, pool, is_ours)
            self._workers[slot] = worker
            pool.workers[slot] = pool.unavailable[worker.state][slot] = worker
            pool.own += is_ours
            pool.failing.discard(slot)
            if slot in pool.spares:
                pool.spares[slot] = Spare.STARTING
                pool.backlog = None  # with one more worker, an overloaded pool may keep up
            self.has_changed = True
            starting = len(pool.unavailable[State.DOWN]) if pool.own == len(pool.workers) else 0
            if starting <= self.avoided_max + 1:  # else the slot is only one of many that start
                self._note_change(pool)

    def remove(self, slot: str) -> list[Worker]:
        """Remove a slot from its pool. Return its worker and that worker's successors, which the
        caller must retire or treat as dead."""
        for pool in self._pools.values():
            if pool.spares.pop(slot, None) is not None or slot in pool.failing:
                pool.failing.discard(slot)
                self._note_change(pool)
        worker = self._workers.pop(slot, None)
        if worker is None:
            return []
        del worker.pool.workers[slot]
        worker.pool.unavailable[worker.state].pop(slot, None)
        worker.pool.own -= worker.is_ours
        worker.pool.losses.forget(slot)
        worker.pool.replaced_slots.discard(slot)
        self._note_change(worker.pool)
        self._newest.pop(slot, None)
        successors = list(self.successors(slot))
        for successor in successors:
            del self._aside[successor.id]
        return [worker, *successors]

    def make_spare(self, slot: str, pool: Pool, state: Spare) -> list[Worker]:
        """Remove a slot's worker as ``remove`` does, but keep the slot as a spare, which gets a
        worker on demand."""
        workers = self.remove(slot)
        pool.spares[slot] = state
        self._note_change(pool)
        self.have_range = True
        return workers

    def current(self, slot: str) -> Worker | None:
        return self._workers.get(slot)

    def find_slot_for(self, worker_id: WorkerId) -> Worker | None:
        """Return the current record of the slot to which a newly connected process belongs. Return
        None if the slot is unknown, or has already had this process or a newer one."""
        worker = self._workers.get(worker_id.slot)
        if worker is None or worker_id.incarnation <= self._newest.get(worker_id.slot, 0):
            return None
        known = (other.incarnation for other in self._aside if other.slot == worker_id.slot)
        return worker if worker_id.incarnation > max(known, default=0) else None

    def successors(self, slot: str) -> Iterator[Worker]:
        """Return the processes that have connected in order to replace this slot's worker, and are
        not ready yet."""
        if not self._aside:
            return iter(())
        return (
            worker
            for worker in self._aside.values()
            if worker.slot == slot and worker.state is State.CONNECTING
        )

    def add_successor(self, worker_id: WorkerId, older: Worker) -> Worker:
        """Create the record of a replacement process while the old worker still runs."""
        worker = Worker(older.slot, older.pool, older.is_ours)
        self.fill(worker, worker_id)
        self._aside[worker_id] = worker
        return worker

    def fill(self, worker: Worker, worker_id: WorkerId) -> None:
        """Reset a worker's record for a new process, and note that process as its newest."""
        worker.fill(worker_id)
        self._newest[worker_id.slot] = worker_id.incarnation

    def take_over_slot(self, successor: Worker) -> Worker | None:
        """Put a successor into its slot, and return the older worker, which the caller must retire.
        Return None if ``successor`` is in its slot already, or if the slot was removed."""
        if self._aside.get(successor.id) is not successor:
            return None
        del self._aside[successor.id]
        return self._put_in_slot(successor)

    def vacate(self, worker_id: WorkerId) -> Worker | None:
        """Make the slot of this process empty, and return the slot's worker, which the caller must
        retire. If the process has not connected yet, it will be ignored when it connects."""
        older = self._workers.get(worker_id.slot)
        if older is None:
            return None
        self._newest[worker_id.slot] = worker_id.incarnation
        return self._put_in_slot(Worker(older.slot, older.pool, older.is_ours))

    def _put_in_slot(self, worker: Worker) -> Worker:
        older = self._workers[worker.slot]
        self._workers[older.slot] = worker
        older.pool.unavailable[older.state].pop(older.slot, None)
        older.pool.workers[older.slot] = older.pool.unavailable[worker.state][older.slot] = worker
        if older.state in IN_ROTATION:
            older.pool.losses.absent.add(older.slot)
        older.pool.losses.forget_suspects(older.slot)
        self._update_losses(worker)
        self._note_change(older.pool)
        return older

    def keep_aside(self, worker: Worker) -> None:
        """Keep track of a worker that has left its pool until it has finished its requests."""
        self._aside[worker.id] = worker

    def may_replace_another(self, pool: Pool) -> bool:
        """Return True if one more worker of the pool may be replaced while it finishes its
        requests. A pool may have as many such extra processes as it has workers."""
        workers = [*pool.workers.values(), *self._aside.values()]
        replaced = [one for one in workers if one.pool is pool and one.is_replaced]
        return len(replaced) < len(pool.workers)

    # --- lanes ------------------------------------------------------------------------------------

    def free_lane(self, worker: Worker) -> Worker:
        """Return an idle lane of a process that has room."""
        lanes = worker.lanes
        assert lanes is not None
        if not lanes.free:
            lane = Worker(worker.slot, worker.pool, is_ours=True)  # any lane can be cancelled
            lane.id = WorkerId(worker.slot, worker.id.incarnation, len(lanes.running) + 1)
            lane.is_lane = True
            lane.process = worker
            lane.state = State.IDLE
            lane.task_timeouts_s = worker.task_timeouts_s
            lanes.free.append(lane)
            self._up[lane.id] = lane
        return lanes.free[-1]

    def update_room(self, worker: Worker) -> None:
        """Update the state of a process with lanes after its lanes have changed. The process is
        IDLE while it has room for a request, and BUSY while it has none. A process that was taken
        out of rotation for a fault, such as a blocked event loop, returns when the fault is over. A
        retired process goes DOWN when its last lane is free."""
        lanes = worker.lanes
        assert lanes is not None
        if worker.state is State.IDLE:
            if not lanes.has_room:
                self.move(worker, Signal.FORWARDED)
        elif worker.state is State.BUSY:
            if lanes.has_room:
                self.move(worker, Signal.REPLIED)
        elif worker.state is State.OVERDUE:
            if not lanes.is_withdrawn:
                self.move(worker, Signal.REPLIED)
        elif worker.state is State.DRAINING and not lanes.running:
            self.move(worker, Signal.REPLIED)

    def _move_lane(self, lane: Worker, signal: Signal) -> None:
        """Change the state of a lane, and update its process's lists of free and occupied lanes."""
        worker = lane.process
        lanes = worker.lanes
        assert lanes is not None
        before = lane.state
        lane.state = WORKER_TRANSITIONS[before, signal]
        if lane.state is State.DOWN:
            del self._up[lane.id]
        elif before is State.IDLE:
            lanes.running[lanes.free.pop()] = None
            self.update_room(worker)
        elif lane.state is State.IDLE:
            lane.is_streaming = False
            lane.stalls_at = None
            if before is State.CANCELLED:
                lanes.is_stuck &= lanes.kept is not None
            elif before is State.BUSY and worker.state is State.IDLE:
                # The process has just replied in time, so it moves to the end of the idle workers,
                # like a plain worker after its reply.
                worker.pool.idle[worker.slot] = worker.pool.idle.pop(worker.slot)
            del lanes.running[lane]
            lanes.free.append(lane)
            self.update_room(worker)

    # --- states -----------------------------------------------------------------------------------

    def move(self, worker: Worker, signal: Signal) -> None:
        """Change the state of a worker or lane as WORKER_TRANSITIONS says, and update the pool's
        idle workers and counts."""
        if worker.is_lane:
            self._move_lane(worker, signal)
            return
        before = worker.state
        idle = worker.pool.idle
        state = WORKER_TRANSITIONS[before, signal]
        worker.state = state
        if before is State.IDLE:
            del idle[worker.slot]
            if state is State.BUSY:
                return
        elif state is State.IDLE:
            idle[worker.slot] = worker
            if signal is Signal.REPLIED and before is State.BUSY:
                return
            # A worker that is new or has been paused is asked last. Round robin asks from the front
            # of ``idle``, and the other policies from its end.
            asks_from_end = worker.pool.settings.policy is not Policy.ROUND_ROBIN
            if signal is not Signal.REPLIED and asks_from_end:
                worker.pool.idle = {worker.slot: worker, **idle}
        self._update_counts(worker, before, state)

    def _update_counts(self, worker: Worker, before: State, state: State) -> None:
        """Update the pool's counts and the tables of workers after a worker has changed its state.
        A change between idle and busy does not need this."""
        pool = worker.pool
        is_in_slot = pool.workers.get(worker.slot) is worker
        if before in IN_ROTATION:
            pool.serving -= 1
            pool.own_serving -= worker.is_ours
        elif is_in_slot:
            del pool.unavailable[before][worker.slot]
        self._note_move(worker, before)
        if state in IN_ROTATION:
            pool.serving += 1
            pool.own_serving += worker.is_ours
        elif is_in_slot:
            pool.unavailable[state][worker.slot] = worker
        if is_in_slot:
            if state in IN_ROTATION:
                pool.losses.absent.discard(worker.slot)
            elif before in IN_ROTATION:
                pool.losses.absent.add(worker.slot)
            self._update_losses(worker)
        if state is State.IDLE and pool.spares:
            pool.spares.pop(worker.slot, None)
        if before is State.DOWN:
            self._up[worker.id] = worker
        elif state is State.DOWN:
            del self._up[worker.id]
            self._aside.pop(worker.id, None)
        if state in LEAVING:
            pool.streaks.pop(worker, None)
        elif state is State.IDLE and worker.lanes is not None:
            self.update_room(worker)
