"""The workers of a world with items, and the launcher or remote supervisors that restart them."""

from collections import Counter
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial

from balancer.protocol.vocabulary import Outcome, RequestId, WorkerId, WorkerReply
from balancer.router.core import events as ev
from balancer.router.core.actions import (
    Action,
    Cancel,
    Forward,
    Kill,
    Released,
    Replace,
    WorkerFailing,
)
from tests.faults.simulation.worlds.world import World

POOL = "a"
NOTICED_S = 2.0
"""The time after which the balancer notices a blocked loop or a silent host."""
_KILL_S = 0.05
_ANSWER = WorkerReply(Outcome.ANSWER, 200, b"\x01")
_CANCELLED = WorkerReply(Outcome.EXPIRED)


class Harm(StrEnum):
    """What a bad item does to each worker that runs it."""

    CRASH = "item that crashes"
    HANG = "item that hangs"
    BLOCK = "item that blocks the loop"


@dataclass(eq=False)
class Item:
    """One job of a batch, and what its user can see of it. A bad one does its harm after
    ``takes_s``."""

    takes_s: float
    harm: Harm | None = None
    runs: int = 0
    losses: int = 0
    """How many of the runs have lost their worker."""


@dataclass(frozen=True)
class WorkerKind:
    lanes: int
    has_threads: bool
    """True if a lane cannot be cancelled, and the lane that blocks the loop cannot be named."""
    stops_first: bool
    is_remote: bool
    load_s: float


@dataclass(eq=False)
class _Process:
    runs: dict[WorkerId, Forward] = field(default_factory=dict)
    is_stuck: bool = False


class ItemCluster:
    """The processes of one run of a cluster. ``items`` has the item of each request."""

    def __init__(
        self, world: World, kind: WorkerKind, slots: list[str], items: dict[RequestId, Item]
    ) -> None:
        self._world, self._kind, self._slots, self._items = world, kind, slots, items
        self._processes: dict[WorkerId, _Process] = {}
        self._starts = Counter[str]()
        self._loading: set[str] = set()
        self._is_out = False
        self.has_ended = False
        for slot in slots:
            self._tell(ev.SlotAdded(slot, POOL, is_ours=not kind.is_remote))
            self._start_after(self._newest(slot))

    def _tell(self, event: ev.Event) -> None:
        if not self.has_ended:
            self._world.mail.append(event)

    def perform(self, action: Action) -> None:
        match action:
            case Forward():
                self._begin(action)
            case Cancel(lane) if not self._kind.has_threads:
                process = self._processes.get(lane._replace(lane=0))
                if process is not None and lane in process.runs:
                    self._reply(process.runs[lane], _CANCELLED)
            case Kill(worker):
                self._world.later(_KILL_S, partial(self._end_killed, worker))
            case Released(worker):
                self._end(worker)
            case Replace(worker) | WorkerFailing(worker) if not self._kind.is_remote:
                self.replace(worker.slot)

    # --- what happens to the cluster --------------------------------------------------------------

    def kill(self, slot: str) -> None:
        self._crash(self._newest(slot))

    def replace(self, slot: str) -> None:
        """Give the slot a new process, as recycling and a restart do."""
        worker = self._newest(slot)
        if worker not in self._processes or self._is_out:
            return
        if self._kind.stops_first or self._kind.is_remote:
            self._set_loading(self._loading | {slot})
            self._tell(ev.SlotVacated(worker))
        else:
            self._start_after(worker)

    def begin_outage(self, lasts_s: float) -> None:
        """Lose all workers. Remote ones are cut off, and local ones fail to start."""
        if self._kind.is_remote and not self._processes:
            return  # the outage would count from the loss of the last worker, and not be short
        self._is_out = True
        self._set_loading(set())
        for worker in list(self._processes):
            self._end(worker)
            self._tell(ev.WorkerLost(worker, is_silent=self._kind.is_remote))
        for slot in self._slots:
            self._starts[slot] += 1  # a process that is loading is lost, too
            if not self._kind.is_remote:
                self._tell(ev.SlotRemoved(slot, keeps_trying=True))
        self._world.later(lasts_s, self._end_outage)

    def _end_outage(self) -> None:
        self._is_out = False
        for slot in self._slots:
            if self._kind.is_remote:
                self._start_after(self._newest(slot))
            else:  # the launcher adds a failing slot only when its process has loaded
                self._tell(ev.SlotAdded(slot, POOL))
                self._come_up(self._newest(slot))

    # --- the life of a process --------------------------------------------------------------------

    def _newest(self, slot: str) -> WorkerId:
        return WorkerId(slot, self._starts[slot])

    def _set_loading(self, slots: set[str]) -> None:
        self._loading = slots
        if self._kind.is_remote:
            self._tell(ev.EndpointsLoading({slot: slot in slots for slot in self._slots}))

    def _start_after(self, older: WorkerId) -> None:
        if older == self._newest(older.slot) and not self._is_out:
            self._starts[older.slot] += 1
            self._set_loading(self._loading | {older.slot})
            self._world.later(self._kind.load_s, partial(self._come_up, self._newest(older.slot)))

    def _come_up(self, worker: WorkerId) -> None:
        if worker == self._newest(worker.slot):
            self._processes[worker] = _Process()
            is_remote = self._kind.is_remote
            self._tell(ev.WorkerConnected(worker, True, "far" * is_remote, is_remote, is_remote))
            self._tell(ev.WorkerReady(worker, lanes=self._kind.lanes))
            self._set_loading(self._loading - {worker.slot})

    def _crash(self, worker: WorkerId) -> None:
        if worker in self._processes:
            self._tell(self._world.with_end(ev.WorkerLost(worker)))
            self._lose_runs(self._processes[worker])
            self._end(worker)

    def _end_killed(self, worker: WorkerId) -> None:
        self._tell(ev.WorkerLost(worker))
        self._end(worker)

    def _end(self, worker: WorkerId) -> None:
        """End a process. A run that the cluster itself ends is not excused as a lost one."""
        process = self._processes.pop(worker, None)
        if process is not None and self._is_out:
            self._lose_runs(process)
        self._start_after(worker)

    def _lose_runs(self, process: _Process) -> None:
        if not process.is_stuck:
            process.is_stuck = True
            for run in process.runs.values():
                self._items[run.request].losses += 1

    # --- the run of an item -----------------------------------------------------------------------

    def _begin(self, run: Forward) -> None:
        item, process = self._items[run.request], self._processes.get(run.worker._replace(lane=0))
        item.runs += 1
        if process is None or process.is_stuck:
            item.losses += 1
            return
        process.runs[run.worker] = run
        if item.harm is None:
            self._world.later(item.takes_s, partial(self._reply, run, _ANSWER))
        else:
            self._world.later(item.takes_s, partial(self._do_harm, run, item.harm))

    def _process_that_runs(self, run: Forward) -> _Process | None:
        process = self._processes.get(run.worker._replace(lane=0))
        is_running = process is not None and process.runs.get(run.worker) is run
        return process if is_running and not process.is_stuck else None

    def _reply(self, run: Forward, reply: WorkerReply) -> None:
        if (process := self._process_that_runs(run)) is not None:
            del process.runs[run.worker]
            self._tell(ev.ReplyArrived(run.worker, reply))

    def _do_harm(self, run: Forward, harm: Harm) -> None:
        worker, process = run.worker._replace(lane=0), self._process_that_runs(run)
        if process is None:
            return
        self._world.faults[harm] += 1
        if harm is Harm.CRASH:
            self._crash(worker)
        elif harm is Harm.BLOCK and run.worker.lane:
            self._lose_runs(process)
            blocked = ev.WorkerBlocked(worker, 0 if self._kind.has_threads else run.worker.lane)
            self._world.later(NOTICED_S, partial(self._tell, blocked))
