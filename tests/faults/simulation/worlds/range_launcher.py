"""The launcher of a world in which pools have ranges: it starts and stops workers on demand.

The core's orders reach it late but in order, so they can cross deaths, reloads and the launcher's
own messages.
"""

from collections.abc import Callable
from dataclasses import replace
from enum import StrEnum
from functools import partial

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import WorkerId
from balancer.router.core import events as ev
from balancer.router.core.actions import Action, AskIdle, Released, StartWorker, StopWorker
from tests.faults.simulation.worlds.launcher import Launcher
from tests.faults.simulation.worlds.processes import Process
from tests.faults.simulation.worlds.scenario import SCALE_DOWN_AFTER_S, Fault, Scenario, number_of
from tests.faults.simulation.worlds.world import World

_EXITS_WITHIN_S = 5.0
"""A process that takes longer to stop is killed."""


class RangeFault(StrEnum):
    """What can go wrong, or is out of the ordinary, only in a world with ranges."""

    SLOW_ORDER = "slow order to the launcher"
    SLOW_START = "slow start on demand"
    FAILED_START = "failed start on demand"
    SLOW_EXIT = "slow exit"
    BACKGROUND_WORK = "background work"
    DIES_WHEN_ASKED = "dies when asked"
    FREEZES_WHEN_ASKED = "freezes when asked"
    ANSWERS_TWICE = "answers twice when asked"
    RESCALED = "range changed"


class RangeLauncher(Launcher):
    """A launcher that keeps some slots spare, without a process. ``current`` has only the
    others."""

    def __init__(self, world: World, scenario: Scenario) -> None:
        super().__init__(world, scenario)
        self.ranges = dict(scenario.ranges)
        self.spares: dict[str, bool] = {}
        """For each spare slot, whether its last process has ended."""
        self._dice = world.track("scaling")
        self._limits = scenario.limits
        self._order = scenario.pools
        self._orders_arrive_at = world.now
        self._exiting: dict[str, list[Process]] = {}
        """The processes of each spare slot that is not free yet."""
        self._unproven: dict[str, object] = {}
        """A token for each start on demand whose worker was not ready yet."""

    def start(self) -> None:
        """Tell the core of all slots, and of which of them are spare."""
        for slot, pool in self._scenario.slots:
            bounds = self.ranges.get(pool)
            if bounds is None or len(self._active_slots(pool)) < max(bounds.least, 1):
                self.add_slot(slot, pool)
            else:
                self.tell(ev.SlotAdded(slot, pool))
                self._add_spare(slot, pool)
        for _ in self._dice.repeat(1, 4) if RangeFault.RESCALED in self._faults else ():
            self._world.later(self._dice.duration_s(0.0, self._scenario.period_s), self._rescale)

    def perform(self, action: Action) -> None:
        match action:
            case StartWorker(slot):
                self._receive(partial(self._start_on_demand, slot))
            case StopWorker(worker):
                self._receive(partial(self._stop, worker.slot))
            case AskIdle(worker):
                self._ask(self.processes[worker], worker)
            case Released(worker):
                self._receive(partial(self._let_exit, worker))
            case _:
                super().perform(action)

    @property
    def _faults(self) -> frozenset[str]:
        return self._scenario.range_faults

    def _happens(self, fault: RangeFault, probability: float) -> bool:
        if self._world.is_quiet or fault not in self._faults or not self._dice.chance(probability):
            return False
        self._world.faults[fault] += 1
        return True

    def _receive(self, order: Callable[[], None]) -> None:
        now = self._world.now
        is_slow = self._happens(RangeFault.SLOW_ORDER, 0.3)
        delay_s = self._dice.duration_s(0.25, 1.5) if is_slow else self._dice.steps_s(0, 1)
        self._orders_arrive_at = max(self._orders_arrive_at, now + delay_s)
        self._world.at(self._orders_arrive_at, order)

    def _active_slots(self, pool: str) -> list[str]:
        return [slot for slot in self.current if self.pool_of[slot] == pool]

    def _spares_of(self, pool: str) -> list[str]:
        return [slot for slot in self.spares if self.pool_of[slot] == pool]

    # --- growing ------------------------------------------------------------------------------

    def add_slot(self, slot: str, pool: str) -> None:
        if self.spares.get(slot, True):
            self.spares.pop(slot, None)
            super().add_slot(slot, pool)

    def _may_be_static(self, pool: str) -> bool:
        return pool not in self._scenario.ranges

    def _add_spare(self, slot: str, pool: str) -> None:
        self.pool_of[slot] = pool
        self.spares[slot] = True
        self.tell(ev.SlotSpare(slot, pool))

    def _start_on_demand(self, slot: str) -> None:
        if not self.spares.get(slot):
            return  # a reload has started or removed it meanwhile
        if self._happens(RangeFault.FAILED_START, 0.2):
            self._bad_starts[slot] = self._dice.between(1, 8)
        self.add_slot(slot, self.pool_of[slot])
        token = object()
        self._unproven[slot] = token
        self._world.later(self._limits.scale_down_after_s, partial(self._give_up, slot, token))

    def _start_delay_s(self, slot: str) -> float:
        if self.pool_of[slot] in self.ranges and self._happens(RangeFault.SLOW_START, 0.5):
            return self._dice.duration_s(0.5, 3.0)
        return super()._start_delay_s(slot)

    def report_ready(self, process: Process, worker: WorkerId) -> None:
        if process.hears(worker):
            self._unproven.pop(worker.slot, None)
        super().report_ready(process, worker)

    def _give_up(self, slot: str, token: object) -> None:
        """Make the slot spare again if its worker still fails to start."""
        if self._unproven.get(slot) is token and self._bad_starts.get(slot):
            self._make_spare(slot)

    # --- shrinking ----------------------------------------------------------------------------

    def _ask(self, process: Process, worker: WorkerId) -> None:
        if not process.hears(worker):
            if not self.is_drawn(Fault.LOST_TASK, worker.slot, 0.5):
                self.tell(ev.WorkerLost(worker, "gone", undelivered=True))
            return
        if self._happens(RangeFault.DIES_WHEN_ASKED, 0.2):
            self._world.later(self._dice.steps_s(0, 2), process.die)
        if self._happens(RangeFault.FREEZES_WHEN_ASKED, 0.2):
            process.freeze(self._dice.choice((0.5, 2.0, 8.0)))
        self._world.later(self._dice.steps_s(0, 2), partial(self._answer, process, worker))

    def _answer(self, process: Process, worker: WorkerId) -> None:
        again = partial(self._answer, process, worker)
        if process.hears(worker) and not process.waits_for_thaw(again):
            is_at_work = self._happens(RangeFault.BACKGROUND_WORK, 0.5)
            answer = ev.IdleAnswered(worker, "a thread" if is_at_work else "")
            self.tell(answer)
            if self._happens(RangeFault.ANSWERS_TWICE, 0.3):
                self.tell(answer)

    def _stop(self, slot: str) -> None:
        """Stop the slot's worker, and make the slot spare. If a successor is starting, it keeps the
        slot instead. The balancer has dropped or ignored that successor, so it is dialed again."""
        successor = self.current.get(slot)
        if successor is None or slot not in self._older:
            self._make_spare(slot)
            return
        self._older.pop(slot).leave()
        self.tell(ev.SlotAdded(slot, self.pool_of[slot]))
        successor.relink(self.next_incarnation(slot))
        self.processes[successor.worker] = successor
        self.tell(ev.WorkerConnected(successor.worker))
        successor.answer_ping(partial(self.report_ready, successor, successor.worker))

    def _make_spare(self, slot: str) -> None:
        if slot not in self.current:
            return  # removed meanwhile
        pool = self.pool_of[slot]
        processes = [self.current.pop(slot), self._older.pop(slot, None)]
        self._exiting[slot] = [one for one in processes if one is not None and one.is_alive]
        self._unproven.pop(slot, None)
        self._failed.discard(slot)
        self.spares[slot] = False
        self.tell(ev.SlotSpare(slot, pool, is_free=False))
        for process in self._exiting[slot]:
            self._world.later(self._exit_s(), process.leave)
            self._world.later(_EXITS_WITHIN_S, process.die)
        self._free_if_ended(slot)

    def _let_exit(self, worker: WorkerId) -> None:
        process = self.processes[worker]
        if process.worker == worker and process not in self._exiting.get(worker.slot, ()):
            self.release(worker)

    def _exit_s(self) -> float:
        is_slow = self._happens(RangeFault.SLOW_EXIT, 0.5)
        return self._dice.duration_s(0.5, 3.0) if is_slow else self._dice.steps_s(0, 1)

    def _on_death(self, process: Process) -> None:
        super()._on_death(process)
        self._free_if_ended(process.worker.slot)

    def _free_if_ended(self, slot: str) -> None:
        if slot not in self._exiting or any(one.is_alive for one in self._exiting[slot]):
            return
        del self._exiting[slot]
        pool = self.pool_of[slot]
        self._add_spare(slot, pool)
        if pool not in self.ranges:
            self.add_slot(slot, pool)

    # --- reloads ------------------------------------------------------------------------------

    def reconfigure(self, limits: Limits, order: tuple[str, ...]) -> None:
        self._limits = replace(limits, scale_down_after_s=self._limits.scale_down_after_s)
        self._order = order
        self.tell(ev.Reconfigured(self._limits, order, self._scenario.settings_with(self.ranges)))

    def _rescale(self) -> None:
        """Give a pool a single number or other bounds, and perhaps another time to scale down."""
        dice = self._dice
        self._world.faults[RangeFault.RESCALED] += 1
        pool = dice.choice([*self._scenario.ranges])
        slots = sorted([*self._active_slots(pool), *self._spares_of(pool)], key=number_of)
        if len(slots) > 1 and dice.chance(0.3):
            self._drop(slots.pop())
        self.ranges.pop(pool, None)
        if slots and dice.chance(0.6):
            self.ranges[pool] = replace(self._scenario.ranges[pool], least=dice.below(len(slots)))
        self._limits = replace(self._limits, scale_down_after_s=dice.choice(SCALE_DOWN_AFTER_S))
        self.reconfigure(self._limits, self._order)
        added = f"{pool}{10 + dice.below(7)}"
        if pool not in self.ranges:
            for slot in self._spares_of(pool):
                self.add_slot(slot, pool)
        elif added not in self.pool_of and dice.chance(0.5):
            self._add_spare(added, pool)

    def _drop(self, slot: str) -> None:
        if slot in self.current:
            self.retire_slot(slot)
        else:
            del self.spares[slot]
            self._exiting.pop(slot, None)
            self.tell(ev.SlotRemoved(slot))

    # --- when no new faults begin -------------------------------------------------------------

    def _has_slots(self, pool: str) -> bool:
        return bool(self._active_slots(pool) or self._spares_of(pool))

    def _settle(self, slot: str, *, is_bad: bool) -> None:
        """Keep all slots of a range good, because the pool's one good slot might never be
        started."""
        super()._settle(slot, is_bad=is_bad and self.pool_of[slot] not in self._scenario.ranges)
