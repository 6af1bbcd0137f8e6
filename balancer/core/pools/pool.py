"""The balancer's record of its pools: which workers exist, and which of them are idle."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from math import inf
from typing import NamedTuple

from balancer.core.default_limits import Limits
from balancer.core.events import Batching, WorkerId
from balancer.core.pool_settings import NO_SETTINGS, Policy, PoolSettings
from balancer.core.pools.assignment import Assignment
from balancer.core.pools.backlog import Backlog
from balancer.core.pools.batch_budget import ServiceTime
from balancer.core.pools.error_streak import ErrorStreak
from balancer.core.pools.hedge_rules import HedgeRules
from balancer.core.pools.lanes import Lanes
from balancer.core.pools.spare_slots import Spare
from balancer.core.pools.worker_states import (
    AT_WORK,
    IN_ROTATION,
    LEAVING,
    WORKER_TRANSITIONS,
    Signal,
    State,
)
from balancer.core.time_limits import LongestJob
from balancer.core.timers import Timer


class Worker:
    """The balancer's record of one worker in a pool: its process, state and running requests.
    A lane of a worker has such a record, too (``lanes.py``)."""

    __slots__ = (
        "assignment",
        "attempt_timer",
        "bad_attempts",
        "batching",
        "ejections",
        "has_supervisor",
        "host",
        "id",
        "idle_since",
        "is_lane",
        "is_ours",
        "is_streaming",
        "lanes",
        "mean_s",
        "pool",
        "process",
        "route",
        "slot",
        "stalls_at",
        "state",
        "takes_kill_orders",
        "task_retries",
        "task_timeouts_s",
        "timer",
    )

    def __init__(self, slot: str, pool: "Pool", is_ours: bool) -> None:
        self.slot = slot
        self.pool = pool
        self.is_ours = is_ours
        self.state = State.DOWN
        self.is_lane = False
        self.process: Worker = self
        """The record of its process, if this is a lane."""
        self.fill(WorkerId(slot, 0))

    def fill(self, worker_id: WorkerId) -> None:
        """Reset this record for a newly started worker process, with no failures counted."""
        self.id = worker_id
        self.host = ""
        self.has_supervisor = False
        self.takes_kill_orders = False
        self.batching = Batching.NONE
        self.task_timeouts_s: Mapping[str, float] | None = None
        self.task_retries: Mapping[str, int] | None = None
        self.route: str | None = None
        """That of its latest request."""
        self.assignment: Assignment | None = None
        self.lanes: Lanes[Worker] | None = None
        """Set for a process that takes several requests at once. It then holds none itself."""
        self.idle_since = 0.0
        """When the process got ready, or last ended a request."""
        self.is_streaming = False
        """True for a lane that has sent a chunk, until its stream ends."""
        self.stalls_at: float | None = None
        """Set while a lane's response has a known length and makes progress, which spares it when
        streams are ended. An empty chunk at or after this time ends that."""
        self.timer: Timer | None = None
        """While connecting or blocked: when to stop waiting for the worker. While ejected: when
        that ends. While asked: when to check for its answer."""
        self.attempt_timer: Timer | None = None
        """Due at the next instant of the attempt, or earlier. Most attempts end long before, so the
        timer is kept for the next ones: that costs less than a new one for each."""
        self.bad_attempts = 0
        """Invalid replies and timeouts in a row. With lanes, a timeout counts at its *end*."""
        self.ejections = 0
        """Ejections since the last good reply."""
        self.mean_s = 0.0
        """Average time for a request, if the pool prefers the fastest worker. 0: not known yet."""

    @property
    def can_be_killed(self) -> bool:
        """Return True if the launcher or a remote supervisor carries out a ``Kill``."""
        return self.is_ours or self.takes_kill_orders

    @property
    def may_have_successor(self) -> bool:
        """Return True if the launcher would start a new process beside this one."""
        return self.is_ours and not self.pool.settings.stops_first

    @property
    def load(self) -> int:
        """Return how many lanes of the process are taken; 0 if it has none."""
        return 0 if self.lanes is None else len(self.lanes.running)

    @property
    def may_never_end(self) -> bool:
        """Return True for a lane with a stream, unless that is known to approach its end."""
        return self.is_streaming and self.stalls_at is None

    @property
    def is_held_up(self) -> bool:
        """Return True if the process can take no other request: it has as many as it takes, its
        event loop is blocked, or it has left its slot."""
        if self.lanes is None:
            return self.assignment is not None
        return self.load == self.lanes.limit or self.lanes.is_blocked or self.state in LEAVING

    @property
    def is_replaced(self) -> bool:
        """Return True if the process finishes a slow request beside its replacement."""
        return any(
            one.assignment is not None and one.assignment.is_replaced for one in self.at_work()
        )

    def at_work(self) -> "list[Worker]":
        """Return the records that hold the requests of this process: its own, or its lanes'."""
        if self.lanes is not None:
            return list(self.lanes.running)
        return [] if self.assignment is None else [self]

    def task_timeout_s(self, route: str | None) -> float:
        """Return the ``@task(try_timeout=…)`` of the function for this route, or infinity."""
        timeouts_s = self.task_timeouts_s or {}
        return timeouts_s.get((route or "").rpartition("/")[2], timeouts_s.get("", inf))

    def __repr__(self) -> str:
        assignment = (
            f" on {', '.join(map(str, self.assignment.requests))}" if self.assignment else ""
        )
        if self.lanes is not None:
            assignment = f" with {self.load} of {self.lanes.limit}"
        return f"{self.slot}#{self.id.incarnation} {self.state.value}{assignment}"


class OutOfRotation(NamedTuple):
    """The workers of a pool that get no requests now, but may come back."""

    down: tuple[Worker, ...]
    unresponsive: tuple[Worker, ...]
    """Overdue, asked or still connecting. They will reply or be killed."""
    ejected: tuple[Worker, ...]
    last_resorts: tuple[Worker, ...]
    """Ejected, but busy with a request that had no other worker left."""


class Pool:
    """A group of workers that run the same handler, with its settings and statistics."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.settings = PoolSettings()
        self.limits = Limits()
        """The cluster's limits, with the pool's own values in their place. Whatever concerns a
        worker, an attempt or a batch reads these."""
        self.overflow: Pool | None = None
        """The pool whose idle workers take requests that would wait for this one."""
        self.workers: dict[str, Worker] = {}
        self.spares: dict[str, Spare] = {}
        """With a range: the slots that get a worker on demand, or are getting one."""
        self.idle_timer: Timer | None = None
        """Due when a worker may have been idle for long enough to stop."""
        self.idle: dict[str, Worker] = {}
        """The last one is asked first. It has just replied, so it is warm, and the others may sleep
        on. New and readmitted workers are put first, because the others are known to be good."""
        self.serving = 0
        """How many workers are in rotation, idle or busy."""
        self.own = 0
        """How many workers the cluster starts itself. A range does not count the endpoints."""
        self.own_serving = 0
        self.ejected = 0
        self.concurrency = 1
        """How many requests a worker takes at once; the highest number if they differ."""
        self.streaks: dict[Worker, ErrorStreak] = {}
        """The workers whose latest answers were errors of the handler."""
        self.harmless_errors = 0
        """The most errors in a row after which a worker on probation has succeeded again."""
        self.replaced_slots: set[str] = set()
        """The slots that have had no success since their worker was replaced as failing."""
        self.service = ServiceTime()
        self.backlog: Backlog | None = None
        """Set while the pool is behind."""
        self.longest_job = LongestJob()
        self.hedge_rules: HedgeRules | None = None
        """None while hedging is off."""
        self.batch_wait_timer: Timer | None = None
        """Due when the first request that waits to share a batch has waited long enough."""
        self.out_of_rotation: OutOfRotation | None = None
        """The cache of ``unavailable``."""

    def unavailable(self) -> OutOfRotation:
        """Return the workers that get no requests now. The result is cached until one comes or
        goes."""
        if self.out_of_rotation is None:
            self.out_of_rotation = OutOfRotation(
                self._in_state(State.DOWN),
                self._in_state(State.OVERDUE, State.CONNECTING, State.ASKED),
                self._in_state(State.EJECTED),
                self._in_state(State.LAST_RESORT),
            )
        return self.out_of_rotation

    @property
    def has_lanes(self) -> bool:
        bounds = self.settings.range
        return self.concurrency > 1 or (bounds is not None and bounds.concurrency > 1)

    def count_spare_lanes(self) -> int:
        """Return how many requests the workers of the spare slots will take at once."""
        bounds = self.settings.range
        return len(self.spares) * (1 if bounds is None else bounds.concurrency)

    def at_work(self) -> list[Worker]:
        """Return the workers and lanes whose attempts have not timed out."""
        workers = self.workers.values()
        return [one for worker in workers for one in worker.at_work() if one.state in AT_WORK]

    def _in_state(self, *states: State) -> tuple[Worker, ...]:
        return tuple(worker for worker in self.workers.values() if worker.state in states)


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
        """True if some pool overflows into another."""
        self.have_range = False
        """True if some pool has a range, or has had one."""
        self.must_reschedule = False
        """True if waiting requests may belong elsewhere now. Each change of the pools sets this,
        except that of a worker between idle and busy. The dispatcher acts on it after the event."""
        self.arrange(names, settings)
        self._workers: dict[str, Worker] = {}
        self._newest: dict[str, int] = {}
        """The highest incarnation that each slot has had since it was added, dead ones included."""
        self._up: dict[WorkerId, Worker] = {}
        """All workers that are not down."""
        self.find: Callable[[WorkerId], Worker | None] = self._up.get
        """Returns the worker that has this very incarnation, or None if that is gone."""
        self._aside: dict[WorkerId, Worker] = {}
        """Successors that are not ready yet, and retired workers that finish what they hold."""

    def __iter__(self) -> Iterator[Pool]:
        return iter(self.order)

    def __repr__(self) -> str:
        return ", ".join(repr(worker) for worker in (*self.workers(), *self._aside.values()))

    def workers(self) -> Iterator[Worker]:
        return iter(self._workers.values())

    def __len__(self) -> int:
        return len(self._workers)

    def serving(self) -> int:
        """Return how many requests the workers in rotation take at once."""
        return sum(pool.serving * pool.concurrency for pool in self)

    def count_lanes(self) -> int:
        """Return how many requests all workers take at once, those that are down included."""
        return sum([len(pool.workers) * pool.concurrency for pool in self.order])

    def count_batch_places(self) -> int:
        """Return how many requests all workers hold if each gets the largest batch."""
        return sum([len(one.workers) * one.concurrency * one.limits.batch_max for one in self])

    def derive_limits(self, limits: Limits) -> None:
        """Give each pool its limits, from those of the cluster and its settings."""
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
        pool.out_of_rotation = None
        self.must_reschedule = True

    def named(self, name: str) -> Pool:
        return self._pools[name]

    def update_order(self, leaving: str = "") -> bool:
        """Drop the pools that are no longer configured and have no worker but ``leaving``. Return
        True if the list of pools has changed."""
        before = self.order
        self.order = tuple(
            pool
            for pool in self._pools.values()
            if pool.name in self._configured or pool.workers.keys() - {leaving}
        )
        return self.order != before

    # --- slots and their processes ----------------------------------------------------------------

    def add(self, slot: str, pool_name: str, *, is_ours: bool = True) -> None:
        if slot not in self._workers:
            pool = self._pools[pool_name]
            worker = Worker(slot, pool, is_ours)
            self._workers[slot] = worker
            pool.workers[slot] = worker
            pool.own += is_ours
            if slot in pool.spares:
                pool.spares[slot] = Spare.STARTING
                pool.backlog = None  # with one more worker it may keep up
            self._note_change(pool)

    def remove(self, slot: str) -> list[Worker]:
        """Remove a worker from its pool. Return it and its replacements for the caller to end."""
        if self.have_range:
            for pool in self._pools.values():
                if pool.spares.pop(slot, None) is not None:
                    self._note_change(pool)
        worker = self._workers.pop(slot, None)
        if worker is None:
            return []
        del worker.pool.workers[slot]
        worker.pool.own -= worker.is_ours
        worker.pool.replaced_slots.discard(slot)
        self._note_change(worker.pool)
        self._newest.pop(slot, None)
        successors = list(self.successors(slot))
        for successor in successors:
            del self._aside[successor.id]
        return [worker, *successors]

    def make_spare(self, slot: str, pool: Pool, state: Spare) -> list[Worker]:
        """Do the same as ``remove``, but let the slot get a worker on demand."""
        workers = self.remove(slot)
        pool.spares[slot] = state
        self._note_change(pool)
        self.have_range = True
        return workers

    def current(self, slot: str) -> Worker | None:
        return self._workers.get(slot)

    def find_slot_for(self, worker_id: WorkerId) -> Worker | None:
        """Return the record of the worker that a newly connected process belongs to. Return None if
        the worker is unknown or already has a newer process."""
        worker = self._workers.get(worker_id.slot)
        if worker is None or worker_id.incarnation <= self._newest.get(worker_id.slot, 0):
            return None
        known = (other.incarnation for other in self._aside if other.slot == worker_id.slot)
        return worker if worker_id.incarnation > max(known, default=0) else None

    def successors(self, slot: str) -> Iterator[Worker]:
        """Return the processes that are starting in order to replace the named worker."""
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
        """Put a replacement in the place of the old worker, and return the old one for the caller
        to end. Return None if that was done already, or the place was removed."""
        if self._aside.get(successor.id) is not successor:
            return None
        del self._aside[successor.id]
        return self._put_in_slot(successor)

    def vacate(self, worker_id: WorkerId) -> Worker | None:
        """Leave a process's slot empty, and return the process for the caller to end. If it has not
        connected yet, it cannot take the slot any more."""
        older = self._workers.get(worker_id.slot)
        if older is None:
            return None
        self._newest[worker_id.slot] = worker_id.incarnation
        return self._put_in_slot(Worker(older.slot, older.pool, older.is_ours))

    def _put_in_slot(self, worker: Worker) -> Worker:
        older = self._workers[worker.slot]
        self._workers[older.slot] = worker
        older.pool.workers[older.slot] = worker
        self._note_change(older.pool)
        return older

    def keep_aside(self, worker: Worker) -> None:
        """Keep track of a worker that has left its pool until it has finished its requests."""
        self._aside[worker.id] = worker

    def has_room_for_replaced_worker(self, pool: Pool) -> bool:
        """Return True if the pool has room for one more worker that finishes its requests beside
        its replacement. It has one for each slot."""
        workers = [*pool.workers.values(), *self._aside.values()]
        beside = [one for one in workers if one.pool is pool and one.is_replaced]
        return len(beside) < len(pool.workers)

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
        """Move a process to the state that its lanes call for."""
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
            elif (
                before is State.BUSY and worker.state is State.IDLE
            ):  # the latest to reply in time is first
                worker.pool.idle[worker.slot] = worker.pool.idle.pop(worker.slot)
            del lanes.running[lane]
            lanes.free.append(lane)
            self.update_room(worker)

    # --- states -----------------------------------------------------------------------------------

    def move(self, worker: Worker, signal: Signal) -> None:
        """Change the worker's state as WORKER_TRANSITIONS says, and update the pool's idle list and
        counts."""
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
            if (
                signal is not Signal.REPLIED
                and worker.pool.settings.policy is not Policy.ROUND_ROBIN
            ):
                worker.pool.idle = {worker.slot: worker, **idle}
        self._update_counts(worker, before, state)

    def _update_counts(self, worker: Worker, before: State, state: State) -> None:
        """Update the pool's counts of usable and paused workers after a worker changed state. A
        change between idle and busy does not need this."""
        pool = worker.pool
        self._note_change(pool)
        if before in IN_ROTATION:
            pool.serving -= 1
            pool.own_serving -= worker.is_ours
        elif before is State.EJECTED:
            pool.ejected -= 1
        if state in IN_ROTATION:
            pool.serving += 1
            pool.own_serving += worker.is_ours
        elif state is State.EJECTED:
            pool.ejected += 1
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
