"""The simulated launcher. It starts and kills worker processes, and tells the core about them."""

from collections.abc import Callable
from functools import partial

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Batching, WorkerId
from balancer.router.core.actions import Action, Kill, Released, Replace, WorkerFailing
from balancer.router.core.events import (
    Event,
    Reconfigured,
    SlotAdded,
    SlotRemoved,
    SlotRetired,
    WorkerConnected,
    WorkerLost,
    WorkerReady,
)
from tests.faults.simulation.worlds.processes import Process
from tests.faults.simulation.worlds.scenario import LASTING, Behaviour, Fault, Scenario
from tests.faults.simulation.worlds.slot_behaviour import draw_batching, draw_fixed_behaviour
from tests.faults.simulation.worlds.world import World

GOES_DOWN = "goes down for good"
_CRASH_LOOP_MAX = 5
"""How many starts in a row fail in a crash loop that begins when the world calms down."""


class Launcher:
    """Starts a process for every slot, and another where one died; adds and removes slots."""

    def __init__(self, world: World, scenario: Scenario) -> None:
        self.processes: dict[WorkerId, Process] = {}
        """All processes, by each id under which the balancer has known them. A new link gives a
        process a new id."""
        self.current: dict[str, Process | None] = {}
        """The slots that exist, with the process that fills each."""
        self.pool_of: dict[str, str] = {}
        self.buried: list[WorkerId] = []
        """The workers whose loss has been put into the core's mail."""
        self.new_process: Callable[..., Process] = Process
        self._world = world
        self._scenario = scenario
        self._incarnations: dict[str, int] = {}
        self._fixed_behaviours: dict[str, Behaviour | None] = {}
        self._bad_starts: dict[str, int] = {}
        """For each slot, how many of its next processes will die at once."""
        self._failed: set[str] = set()
        """The slots in which no process is ever started again."""
        self._noticed: set[WorkerId] = set()
        """The workers whose death is reported, now or soon."""
        self._static: dict[str, bool] = {}
        self._batching: dict[str, Batching] = {}
        self._older: dict[str, Process] = {}
        """For each slot, the old process that is to be released when its successor is ready."""

    def start(self) -> None:
        for slot, pool in self._scenario.slots:
            self.add_slot(slot, pool)

    def perform(self, action: Action) -> None:
        """Carry out an action of the core, if it is for the launcher."""
        if isinstance(action, Kill):
            self.kill(action)
        elif isinstance(action, Replace) or (
            isinstance(action, WorkerFailing) and action.is_ours and not action.is_repeat
        ):
            self.replace(action)
        elif isinstance(action, Released):
            self.release(action.worker)

    def reconfigure(self, limits: Limits, order: tuple[str, ...]) -> None:
        self.tell(Reconfigured(limits, order, self._scenario.settings))

    def kill(self, order: Kill) -> None:
        track = self._world.track(order.worker.slot)
        delay_s = track.steps_s(0, 1)
        if self.is_drawn(Fault.SLOW_KILL, order.worker.slot, 0.5):
            delay_s = track.duration_s(0.5, 2.0)
        self._world.faults["killed"] += 1
        process = self.processes[order.worker]
        self._world.later(delay_s, partial(self._end, process, order.worker))
        if not process.is_alive and self.current.get(order.worker.slot) is None:
            # The process has died unnoticed, and its slot is still empty. Refill the slot.
            self._world.later(delay_s, partial(self._start, order.worker.slot))

    def _end(self, process: Process, worker: WorkerId) -> None:
        """Kill the process, and report that even if its death would go unnoticed otherwise."""
        process.die()
        if worker not in self._noticed:
            delay_s = self._world.track(worker.slot).steps_s(0, 1)
            self._world.later(delay_s, partial(self.report_loss, worker, "killed"))

    def tell(self, event: Event) -> None:
        self._world.mail.append(event)

    def is_drawn(self, fault: Fault, slot: str, probability: float) -> bool:
        world = self._world
        if world.is_quiet or fault not in self._scenario.faults:
            return False
        is_drawn = world.track(slot).chance(probability)
        world.faults[fault] += is_drawn
        return is_drawn

    def is_static(self, slot: str) -> bool:
        """Whether the slot's worker is remote: the balancer only dials it, and cannot kill it."""
        return self._static[slot]

    # --- processes ----------------------------------------------------------------------------

    def _start(self, slot: str) -> None:
        if slot not in self.current or self.current[slot] is not None or slot in self._failed:
            return  # removed meanwhile, or filled again, or given up
        process = self.current[slot] = self.new_process(
            self._world,
            self._scenario,
            self.next_incarnation(slot),
            self.pool_of[slot],
            self._fixed_behaviours[slot],
            self._static[slot],
            self._batching[slot],
            self._on_death,
        )
        self.processes[process.worker] = process
        track = self._world.track(slot)
        older = self._older.get(slot)
        is_beside = older is not None and (older.is_alive or track.chance(0.3))
        host = f"host {int(slot[1:]) % 2}" if Fault.LOST_HOST in self._scenario.faults else ""
        self.tell(WorkerConnected(process.worker, is_beside, host))
        if self._bad_starts.get(slot):
            self._bad_starts[slot] -= 1
            self._world.later(track.steps_s(0, 2), process.die)
        if not self.is_drawn(Fault.STUCK_START, slot, 0.2):
            ready = partial(self.report_ready, process, process.worker)
            self._world.later(track.steps_s(0, 2), ready)

    def replace(self, order: Replace | WorkerFailing) -> None:
        """Soon start a successor for a process that is failing or ignores a cancellation."""
        process = self.processes[order.worker]
        self._world.faults["replaced"] += 1
        self._world.later(
            self._world.track(order.worker.slot).steps_s(0, 1), partial(self._free, process)
        )

    def _free(self, process: Process) -> None:
        if process.is_alive and self.current.get(process.worker.slot) is process:
            self.succeed(process)

    def succeed(self, process: Process) -> None:
        """Start the process's successor. The process serves on until the successor is ready."""
        slot = process.worker.slot
        self._older[slot] = process
        self.current[slot] = None
        self._start(slot)

    def release(self, worker: WorkerId) -> None:
        """Let a process exit that the balancer has released."""
        process = self.processes[worker]
        if self._older.get(worker.slot) is process:
            del self._older[worker.slot]
        self._world.later(self._world.track(worker.slot).steps_s(0, 1), process.leave)

    def next_incarnation(self, slot: str) -> WorkerId:
        self._incarnations[slot] = self._incarnations.get(slot, 0) + 1
        return WorkerId(slot, self._incarnations[slot])

    def report_ready(self, process: Process, worker: WorkerId) -> None:
        if not process.hears(worker):
            return
        process.is_ready = True
        event = WorkerReady(worker, process.batching)
        self.tell(event)
        if self.is_drawn(Fault.READY_TWICE, worker.slot, 0.3):
            delay_s = self._world.track(worker.slot).steps_s(0, 3)
            self._world.later(delay_s, partial(self.tell, event))

    def _on_death(self, process: Process) -> None:
        slot = process.worker.slot
        track = self._world.track(slot)
        is_noticed = self._tell_of_death(process)
        if self._older.get(slot) is process and not track.chance(0.3):
            del self._older[slot]
        if self.current.get(slot) is not process:
            return
        self.current[slot] = None
        if not (self._scenario.restarts or self._static[slot] or self._world.is_quiet):
            self._world.later(track.steps_s(1, 2), partial(self._leave_empty, slot))
            return
        if self.is_drawn(Fault.NO_RESTART, slot, 0.2) or (not is_noticed and track.chance(0.5)):
            return
        delay_s = track.steps_s(1, 2)
        if self.is_drawn(Fault.SLOW_RESTART, slot, 0.5):
            delay_s = track.duration_s(0.5, 3.0)
        self._world.later(delay_s, partial(self._start, slot))

    def _leave_empty(self, slot: str) -> None:
        """Remove the slot of a dead process, as with ``--no-restart``. A user may fill it again."""
        if slot in self.current and self.current[slot] is None and not self._world.is_quiet:
            self.remove_slot(slot)

    def _tell_of_death(self, process: Process) -> bool:
        """Schedule the report of the death. Return False if there is none, so that only a timeout
        can show the death."""
        slot = process.worker.slot
        if self.is_drawn(Fault.NO_NOTICE, slot, 0.3):
            return False
        delay_s = self._world.track(slot).steps_s(0, 1)
        if self.is_drawn(Fault.LATE_NOTICE, slot, 0.5):
            delay_s = self._world.track(slot).duration_s(0.0, 2.0)
        self._world.later(delay_s, partial(self.report_loss, process.worker, "died"))
        self._noticed.add(process.worker)
        return True

    def report_loss(self, worker: WorkerId, cause: str) -> None:
        is_silent = self.is_drawn(Fault.LOST_HOST, worker.slot, 0.5)
        loss = WorkerLost(worker, cause, is_silent=is_silent)
        self.tell(self._world.with_end(loss) if cause == "died" and not is_silent else loss)
        self.buried.append(worker)

    def begin_crash_loop(self, slot: str, times: int) -> None:
        """Kill the slot's process, and let the next ``times`` processes die as soon as they
        start."""
        self._bad_starts[slot] = times
        process = self.current.get(slot)
        if process is not None:
            process.die()

    # --- slots --------------------------------------------------------------------------------

    def add_slot(self, slot: str, pool: str) -> None:
        if slot in self.current:
            return
        track = self._world.track(slot)
        self.pool_of[slot] = pool
        self.current[slot] = None
        if slot not in self._fixed_behaviours:
            is_quiet = self._world.is_quiet
            self._fixed_behaviours[slot] = (
                None if is_quiet else draw_fixed_behaviour(self._scenario, track, pool)
            )
            self._static[slot] = self._may_be_static(pool) and self.is_drawn(
                Fault.STATIC, slot, 0.5
            )
            is_static = self._static[slot]
            self._batching[slot] = draw_batching(self._scenario, track, pool, is_static=is_static)
        self.tell(SlotAdded(slot, pool, is_ours=not self._static[slot]))
        self._world.later(self._start_delay_s(slot), partial(self._start, slot))

    def _may_be_static(self, pool: str) -> bool:
        return True

    def _start_delay_s(self, slot: str) -> float:
        return self._world.track(slot).steps_s(0, 2)

    def retire_slot(self, slot: str) -> None:
        """Retire the slot. Its process stops when it is released. The slot may be added again."""
        world, track = self._world, self._world.track(slot)
        self.current.pop(slot)
        self._older.pop(slot, None)
        self.tell(SlotRetired(slot))
        if track.chance(0.5):
            delay_s = track.steps_s(0, 4)
            world.later(delay_s, partial(self.add_slot, slot, self.pool_of[slot]))

    def remove_slot(self, slot: str) -> None:
        """Remove the slot. Its process finishes its task or dies. The slot may be added again."""
        world, track = self._world, self._world.track(slot)
        process = self.current.pop(slot)
        older = self._older.pop(slot, None)
        if older is not None:
            older.die()
        self.tell(SlotRemoved(slot))
        if process is not None and track.chance(0.3):
            world.later(track.steps_s(0, 2), process.die)
        elif process is not None:
            process.leave()
        if track.chance(0.5):
            delay_s = track.steps_s(0, 4)
            world.later(delay_s, partial(self.add_slot, slot, self.pool_of[slot]))

    # --- when no new faults begin -------------------------------------------------------------

    def calm_down(self) -> None:
        """End the faults: restart the workers that are down, and make all workers behave well. If
        the scenario's faults last, some workers stay bad for ever, but each pool has one good
        worker."""
        self._bad_starts.clear()
        self._fixed_behaviours = dict.fromkeys(self._fixed_behaviours)
        for pool in self._scenario.pools:
            slots = [slot for slot in self.current if self.pool_of[slot] == pool]
            if not self._has_slots(pool):
                self.add_slot(f"{pool}9", pool)
            for rank, slot in enumerate(slots):
                is_bad = self._scenario.is_lasting and rank > 0
                self._settle(slot, is_bad=is_bad and self._world.track(slot).chance(0.6))

    def _has_slots(self, pool: str) -> bool:
        return any(self.pool_of[slot] == pool for slot in self.current)

    def _settle(self, slot: str, *, is_bad: bool) -> None:
        track, process = self._world.track(slot), self.current[slot]
        self._fixed_behaviours[slot] = track.choice(LASTING) if is_bad else None
        if process is not None:
            process.fixed_behaviour = self._fixed_behaviours[slot]
            # The core cannot kill a remote worker, so end one here that may be stuck.
            if self._static[slot] and (process.is_busy or not process.is_ready):
                process.die()
        if is_bad and track.chance(0.3):
            self._world.faults[GOES_DOWN] += 1
            self._failed.add(slot)
            if track.chance(0.5) and process is not None:
                process.die()
        elif is_bad and track.chance(0.3):
            self._world.faults[Fault.CRASH_LOOP] += 1
            self.begin_crash_loop(slot, _CRASH_LOOP_MAX)
        self._world.later(track.steps_s(1, 3), partial(self._start, slot))
