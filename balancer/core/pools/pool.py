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
from balancer.core.timers import Alarm


class Member:
    """The balancer's record of one worker in a pool: its process, state and running requests.
    A lane of a worker has such a record, too (``lanes.py``)."""

    __slots__ = (
        "alarm",
        "bad_tries",
        "batching",
        "ejections",
        "has_supervisor",
        "held",
        "host",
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
        "try_alarm",
        "worker",
    )

    def __init__(self, slot: str, pool: "Pool", is_ours: bool) -> None:
        self.slot = slot
        self.pool = pool
        self.is_ours = is_ours
        self.state = State.DOWN
        self.is_lane = False
        self.process: Member = self
        """The record of its process, if this is a lane."""
        self.fill(WorkerId(slot, 0))

    def fill(self, worker: WorkerId) -> None:
        """Reset this record for a newly started worker process, with no failures counted."""
        self.worker = worker
        self.host = ""
        self.has_supervisor = False
        self.takes_kill_orders = False
        self.batching = Batching.NONE
        self.task_timeouts_s: Mapping[str, float] | None = None
        self.task_retries: Mapping[str, int] | None = None
        self.route: str | None = None
        """That of its latest request."""
        self.held: Assignment | None = None
        self.lanes: Lanes[Member] | None = None
        """Set for a process that takes several requests at once. It then holds none itself."""
        self.idle_since = 0.0
        """When the process got ready, or last ended a request."""
        self.is_streaming = False
        """True for a lane that has sent a chunk, until its stream ends."""
        self.stalls_at: float | None = None
        """Set while a lane's response has a known length and makes progress, which spares it when
        streams are ended. An empty chunk at or after this time ends that."""
        self.alarm: Alarm | None = None
        """While connecting or blocked: when to stop waiting for the worker. While ejected: when
        that ends. While asked: when to check for its answer."""
        self.try_alarm: Alarm | None = None
        """Due at the next instant of the attempt, or earlier. Most attempts end long before, so the
        alarm is kept for the next ones: that costs less than a new one for each."""
        self.bad_tries = 0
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
            return self.held is not None
        return self.load == self.lanes.limit or self.lanes.is_blocked or self.state in LEAVING

    @property
    def is_replaced(self) -> bool:
        """Return True if the process finishes a slow request beside its replacement."""
        return any(one.held is not None and one.held.is_replaced for one in self.at_work())

    def at_work(self) -> "list[Member]":
        """Return the records that hold the requests of this process: its own, or its lanes'."""
        if self.lanes is not None:
            return list(self.lanes.running)
        return [] if self.held is None else [self]

    def task_timeout_s(self, route: str | None) -> float:
        """Return the ``@task(try_timeout=…)`` of the function for this route, or infinity."""
        timeouts_s = self.task_timeouts_s or {}
        return timeouts_s.get((route or "").rpartition("/")[2], timeouts_s.get("", inf))

    def __repr__(self) -> str:
        held = f" on {', '.join(map(str, self.held.requests))}" if self.held else ""
        if self.lanes is not None:
            held = f" with {self.load} of {self.lanes.limit}"
        return f"{self.slot}#{self.worker.incarnation} {self.state.value}{held}"


class OutOfRotation(NamedTuple):
    """The workers of a pool that get no requests now, but may come back."""

    down: tuple[Member, ...]
    unresponsive: tuple[Member, ...]
    """Overdue, asked or still connecting. They will reply or be killed."""
    ejected: tuple[Member, ...]
    last_resorts: tuple[Member, ...]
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
        self.members: dict[str, Member] = {}
        self.spares: dict[str, Spare] = {}
        """With a range: the slots that get a worker on demand, or are getting one."""
        self.idle_alarm: Alarm | None = None
        """Due when a worker may have been idle for long enough to stop."""
        self.idle: dict[str, Member] = {}
        """The last one is asked first. It has just replied, so it is warm, and the others may sleep
        on. New and readmitted workers are put first, because the others are known to be good."""
        self.serving = 0
        """How many workers are in rotation, idle or busy."""
        self.own = 0
        """How many members the cluster starts itself. A range does not count the endpoints."""
        self.own_serving = 0
        self.ejected = 0
        self.concurrency = 1
        """How many requests a worker takes at once; the highest number if they differ."""
        self.streaks: dict[Member, ErrorStreak] = {}
        """The workers whose latest answers were errors of the handler."""
        self.harmless_errors = 0
        """The most errors in a row after which a worker on probation has succeeded again."""
        self.replaced_slots: set[str] = set()
        """The slots that have had no success since their worker was replaced as spoilt."""
        self.service = ServiceTime()
        self.backlog: Backlog | None = None
        """Set while the pool is behind."""
        self.longest_job = LongestJob()
        self.hedge_rules: HedgeRules | None = None
        """None while hedging is off."""
        self.batch_wait_alarm: Alarm | None = None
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

    def at_work(self) -> list[Member]:
        """Return the workers and lanes whose attempts have not timed out."""
        members = self.members.values()
        return [one for member in members for one in member.at_work() if one.state in AT_WORK]

    def _in_state(self, *states: State) -> tuple[Member, ...]:
        return tuple(member for member in self.members.values() if member.state in states)


# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_DOWN = State.DOWN
_IDLE = State.IDLE
_BUSY = State.BUSY
_REPLIED = Signal.REPLIED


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
        self._members: dict[str, Member] = {}
        self._newest: dict[str, int] = {}
        """The highest incarnation that each slot has had since it was added, dead ones included."""
        self._up: dict[WorkerId, Member] = {}
        """All workers that are not down."""
        self.find: Callable[[WorkerId], Member | None] = self._up.get
        """Returns the member that has this very incarnation, or None if that is gone."""
        self._aside: dict[WorkerId, Member] = {}
        """Successors that are not ready yet, and retired workers that finish what they hold."""

    def __iter__(self) -> Iterator[Pool]:
        return iter(self.order)

    def __repr__(self) -> str:
        return ", ".join(repr(member) for member in (*self.members(), *self._aside.values()))

    def members(self) -> Iterator[Member]:
        return iter(self._members.values())

    def __len__(self) -> int:
        return len(self._members)

    def serving(self) -> int:
        """Return how many requests the workers in rotation take at once."""
        return sum(pool.serving * pool.concurrency for pool in self)

    def count_lanes(self) -> int:
        """Return how many requests all workers take at once, those that are down included."""
        return sum([len(pool.members) * pool.concurrency for pool in self.order])

    def count_batch_places(self) -> int:
        """Return how many requests all workers hold if each gets the largest batch."""
        return sum([len(one.members) * one.concurrency * one.limits.batch_max for one in self])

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
            if pool.name in self._configured or pool.members.keys() - {leaving}
        )
        return self.order != before

    # --- slots and their processes ----------------------------------------------------------------

    def add(self, slot: str, pool_name: str, *, is_ours: bool = True) -> None:
        if slot not in self._members:
            pool = self._pools[pool_name]
            member = Member(slot, pool, is_ours)
            self._members[slot] = member
            pool.members[slot] = member
            pool.own += is_ours
            if slot in pool.spares:
                pool.spares[slot] = Spare.STARTING
                pool.backlog = None  # with one more worker it may keep up
            self._note_change(pool)

    def remove(self, slot: str) -> list[Member]:
        """Remove a worker from its pool. Return it and its replacements for the caller to end."""
        if self.have_range:
            for pool in self._pools.values():
                if pool.spares.pop(slot, None) is not None:
                    self._note_change(pool)
        member = self._members.pop(slot, None)
        if member is None:
            return []
        del member.pool.members[slot]
        member.pool.own -= member.is_ours
        member.pool.replaced_slots.discard(slot)
        self._note_change(member.pool)
        self._newest.pop(slot, None)
        successors = list(self.successors(slot))
        for successor in successors:
            del self._aside[successor.worker]
        return [member, *successors]

    def make_spare(self, slot: str, pool: Pool, state: Spare) -> list[Member]:
        """Do the same as ``remove``, but let the slot get a worker on demand."""
        members = self.remove(slot)
        pool.spares[slot] = state
        self._note_change(pool)
        self.have_range = True
        return members

    def current(self, slot: str) -> Member | None:
        return self._members.get(slot)

    def find_slot_for(self, worker: WorkerId) -> Member | None:
        """Return the record of the worker that a newly connected process belongs to. Return None if
        the worker is unknown or already has a newer process."""
        member = self._members.get(worker.slot)
        if member is None or worker.incarnation <= self._newest.get(worker.slot, 0):
            return None
        known = (other.incarnation for other in self._aside if other.slot == worker.slot)
        return member if worker.incarnation > max(known, default=0) else None

    def successors(self, slot: str) -> Iterator[Member]:
        """Return the processes that are starting in order to replace the named worker."""
        if not self._aside:
            return iter(())
        return (
            member
            for member in self._aside.values()
            if member.slot == slot and member.state is State.CONNECTING
        )

    def add_beside(self, worker: WorkerId, older: Member) -> Member:
        """Create the record of a replacement process while the old worker still runs."""
        member = Member(older.slot, older.pool, older.is_ours)
        self.fill(member, worker)
        self._aside[worker] = member
        return member

    def fill(self, member: Member, worker: WorkerId) -> None:
        """Reset a worker's record for a new process, and note that process as its newest."""
        member.fill(worker)
        self._newest[worker.slot] = worker.incarnation

    def take_over_slot(self, successor: Member) -> Member | None:
        """Put a replacement in the place of the old worker, and return the old one for the caller
        to end. Return None if that was done already, or the place was removed."""
        if self._aside.get(successor.worker) is not successor:
            return None
        del self._aside[successor.worker]
        return self._put_in_slot(successor)

    def vacate(self, worker: WorkerId) -> Member | None:
        """Leave a process's slot empty, and return the process for the caller to end. If it has not
        connected yet, it cannot take the slot any more."""
        older = self._members.get(worker.slot)
        if older is None:
            return None
        self._newest[worker.slot] = worker.incarnation
        return self._put_in_slot(Member(older.slot, older.pool, older.is_ours))

    def _put_in_slot(self, member: Member) -> Member:
        older = self._members[member.slot]
        self._members[older.slot] = member
        older.pool.members[older.slot] = member
        self._note_change(older.pool)
        return older

    def keep_aside(self, member: Member) -> None:
        """Keep track of a worker that has left its pool until it has finished its requests."""
        self._aside[member.worker] = member

    def has_place_beside(self, pool: Pool) -> bool:
        """Return True if the pool has room for one more worker that finishes its requests beside
        its replacement. It has one for each slot."""
        members = [*pool.members.values(), *self._aside.values()]
        beside = [one for one in members if one.pool is pool and one.is_replaced]
        return len(beside) < len(pool.members)

    # --- lanes ------------------------------------------------------------------------------------

    def free_lane(self, member: Member) -> Member:
        """Return an idle lane of a process that has room."""
        lanes = member.lanes
        assert lanes is not None
        if not lanes.free:
            lane = Member(member.slot, member.pool, is_ours=True)  # any lane can be cancelled
            lane.worker = WorkerId(member.slot, member.worker.incarnation, len(lanes.running) + 1)
            lane.is_lane = True
            lane.process = member
            lane.state = _IDLE
            lane.task_timeouts_s = member.task_timeouts_s
            lanes.free.append(lane)
            self._up[lane.worker] = lane
        return lanes.free[-1]

    def update_room(self, member: Member) -> None:
        """Move a process to the state that its lanes call for."""
        lanes = member.lanes
        assert lanes is not None
        if member.state is _IDLE:
            if not lanes.has_room:
                self.move(member, Signal.FORWARDED)
        elif member.state is _BUSY:
            if lanes.has_room:
                self.move(member, _REPLIED)
        elif member.state is State.OVERDUE:
            if not lanes.is_withdrawn:
                self.move(member, _REPLIED)
        elif member.state is State.DRAINING and not lanes.running:
            self.move(member, _REPLIED)

    def _move_lane(self, lane: Member, signal: Signal) -> None:
        member = lane.process
        lanes = member.lanes
        assert lanes is not None
        before = lane.state
        lane.state = WORKER_TRANSITIONS[before, signal]
        if lane.state is _DOWN:
            del self._up[lane.worker]
        elif before is _IDLE:
            lanes.running[lanes.free.pop()] = None
            self.update_room(member)
        elif lane.state is _IDLE:
            lane.is_streaming = False
            lane.stalls_at = None
            if before is State.CANCELLED:
                lanes.is_stuck &= lanes.kept is not None
            elif before is _BUSY and member.state is _IDLE:  # the latest to reply in time is first
                member.pool.idle[member.slot] = member.pool.idle.pop(member.slot)
            del lanes.running[lane]
            lanes.free.append(lane)
            self.update_room(member)

    # --- states -----------------------------------------------------------------------------------

    def move(self, member: Member, signal: Signal) -> None:
        """Change the worker's state as WORKER_TRANSITIONS says, and update the pool's idle list and
        counts."""
        if member.is_lane:
            self._move_lane(member, signal)
            return
        before = member.state
        idle = member.pool.idle
        state = WORKER_TRANSITIONS[before, signal]
        member.state = state
        if before is _IDLE:
            del idle[member.slot]
            if state is _BUSY:
                return
        elif state is _IDLE:
            idle[member.slot] = member
            if signal is _REPLIED and before is _BUSY:
                return
            if signal is not _REPLIED and member.pool.settings.policy is not Policy.ROUND_ROBIN:
                member.pool.idle = {member.slot: member, **idle}
        self._update_counts(member, before, state)

    def _update_counts(self, member: Member, before: State, state: State) -> None:
        """Update the pool's counts of usable and paused workers after a worker changed state. A
        change between idle and busy does not need this."""
        pool = member.pool
        self._note_change(pool)
        if before in IN_ROTATION:
            pool.serving -= 1
            pool.own_serving -= member.is_ours
        elif before is State.EJECTED:
            pool.ejected -= 1
        if state in IN_ROTATION:
            pool.serving += 1
            pool.own_serving += member.is_ours
        elif state is State.EJECTED:
            pool.ejected += 1
        if state is _IDLE and pool.spares:
            pool.spares.pop(member.slot, None)
        if before is _DOWN:
            self._up[member.worker] = member
        elif state is _DOWN:
            del self._up[member.worker]
            self._aside.pop(member.worker, None)
        if state in LEAVING:
            pool.streaks.pop(member, None)
        elif state is _IDLE and member.lanes is not None:
            self.update_room(member)
