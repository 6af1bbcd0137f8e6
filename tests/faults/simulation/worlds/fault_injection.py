"""Faults that strike a world at random times, and the links between the balancer and its
workers."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from balancer.protocol.vocabulary import Batching, Outcome, RequestId, WorkerId, WorkerReply
from balancer.router.core.events import (
    BatchReplied,
    Event,
    ReplyArrived,
    SlotAdded,
    WorkerConnected,
    WorkerLost,
    WorkerReady,
)
from tests.faults.simulation.worlds.launcher import Launcher
from tests.faults.simulation.worlds.processes import Process
from tests.faults.simulation.worlds.scenario import (
    Fault,
    Scenario,
    draw_hedging,
    draw_limits,
    with_default_deadline,
)
from tests.faults.simulation.worlds.tasks import Reply, Task, belongs_to, process_of, value_of
from tests.faults.simulation.worlds.world import World

_HEARTBEAT_TIMEOUT_S = 1.5


class FaultInjector:
    """Schedules the scenario's faults. The tape decides the time of each, and a number ``pick``
    that selects its victim. The method of a fault returns False if it has found no victim."""

    def __init__(self, world: World, scenario: Scenario, launcher: Launcher) -> None:
        self._world = world
        self._scenario = scenario
        self._launcher = launcher

    def start(self) -> None:
        kinds: dict[Fault, Callable[[int], bool]] = {
            Fault.CRASH: self._crash,
            Fault.CRASH_LOOP: self._crash_loop,
            Fault.FROZEN: self._freeze,
            Fault.LINK_LOST: self._lose_link,
            Fault.SLOT_REMOVED: self._remove_slot,
            Fault.SLOT_ADDED: self._add_slot,
            Fault.SLOT_RETIRED: self._retire_slot,
            Fault.SUCCESSOR: self._succeed,
            Fault.RECONFIGURED: self._reconfigure,
            Fault.STALE_EVENT: self._repeat_old_news,
        }
        track = self._world.track("troubles")
        for fault, happening in kinds.items():
            if fault in self._scenario.faults:
                for _ in track.repeat(0, 6):
                    at_s = track.duration_s(0.0, self._scenario.period_s)
                    self._world.later(
                        at_s, partial(self._happen, fault, happening, track.below(60))
                    )

    def _happen(self, fault: Fault, happening: Callable[[int], bool], pick: int) -> None:
        self._world.faults[fault] += happening(pick)

    def _victim(self, pick: int) -> Process | None:
        alive = [process for process in self._launcher.current.values() if process is not None]
        return alive[pick % len(alive)] if alive else None

    # --- processes and their links ------------------------------------------------------------

    def _crash(self, pick: int) -> bool:
        process = self._victim(pick)
        if process is not None:
            process.die()
        return process is not None

    def _crash_loop(self, pick: int) -> bool:
        process = self._victim(pick)
        if process is not None:
            times = self._world.track(process.worker.slot).between(1, 6)
            self._launcher.begin_crash_loop(process.worker.slot, times)
        return process is not None

    def _freeze(self, pick: int) -> bool:
        process = self._victim(pick)
        if process is None:
            return False
        track = self._world.track(process.worker.slot)
        process.freeze(track.choice((0.5, 1.0, 2.0, 4.0)))
        if track.chance(0.5):
            missed = partial(self._miss_heartbeats, process, process.worker)
            self._world.later(_HEARTBEAT_TIMEOUT_S, missed)
        return True

    def _miss_heartbeats(self, process: Process, worker: WorkerId) -> None:
        if not process.is_frozen or not process.hears(worker):
            return
        self._world.faults["heartbeat missed"] += 1
        if self._launcher.is_static(worker.slot):
            self._relink(process, is_told=True)
            return
        process.is_cut_off = True
        self._launcher.report_loss(worker, "heartbeat")
        self._world.later(self._world.track(worker.slot).steps_s(0, 4), process.die)

    def _lose_link(self, pick: int) -> bool:
        process = self._victim(pick)
        if process is None or not process.is_ready or process.is_cut_off:
            return False
        self._relink(process, is_told=not self._world.track(process.worker.slot).chance(0.3))
        return True

    def _relink(self, process: Process, *, is_told: bool) -> None:
        """Break the link to a living process, and dial a new one. The process may go on with its
        task, but its reply is lost. With ``is_told``, the core is told of the loss."""
        launcher, old = self._launcher, process.worker
        if is_told:
            launcher.report_loss(old, "connection lost")
        process.relink(launcher.next_incarnation(old.slot))
        launcher.processes[process.worker] = process
        redial = partial(self._redial, process, process.worker)
        self._world.later(self._world.track(old.slot).steps_s(0, 3), redial)

    def _redial(self, process: Process, worker: WorkerId) -> None:
        launcher = self._launcher
        if process.is_alive and launcher.current.get(worker.slot) is process:
            launcher.tell(WorkerConnected(worker))
            process.answer_ping(partial(launcher.report_ready, process, worker))

    # --- slots --------------------------------------------------------------------------------

    def _add_slot(self, pick: int) -> bool:
        pool = self._scenario.pools[pick % len(self._scenario.pools)]
        self._launcher.add_slot(f"{pool}{10 + pick % 7}", pool)
        return True

    def _remove_slot(self, pick: int) -> bool:
        slots = list(self._launcher.current)
        if slots:
            self._launcher.remove_slot(slots[pick % len(slots)])
        return bool(slots)

    def _retire_slot(self, pick: int) -> bool:
        slots = list(self._launcher.current)
        if slots:
            self._launcher.retire_slot(slots[pick % len(slots)])
        return bool(slots)

    def _succeed(self, pick: int) -> bool:
        process = self._victim(pick)
        if process is None or not process.is_ready or self._launcher.is_static(process.worker.slot):
            return False
        self._launcher.succeed(process)
        return True

    def _reconfigure(self, pick: int) -> bool:
        scenario, track = self._scenario, self._world.track("configuration")
        limits = draw_limits(track, is_lasting=scenario.is_lasting)
        limits = draw_hedging(track, limits)
        if Fault.DEFAULT_DEADLINE in scenario.faults and pick % 2:
            limits = with_default_deadline(limits)
        # Keep the window of the retry budget. The core forgets the seconds outside its window, so
        # it would disagree with the model if the window grew.
        limits = replace(limits, retry_budget_window_s=scenario.limits.retry_budget_window_s)
        pools = list(scenario.pools)
        order = tuple(pools.pop(pick % len(pools)) for _ in scenario.pools)
        self._launcher.reconfigure(limits, order)
        return True

    # --- stale events -------------------------------------------------------------------------

    def _repeat_old_news(self, pick: int) -> bool:
        """Send the core an event that it has had already, or one about a worker that is dead."""
        launcher = self._launcher
        alive = [p for p in launcher.current.values() if p is not None and p.is_ready]
        if launcher.buried and pick % 2:
            news = _news_of_the_dead(launcher.buried[pick // 8 % len(launcher.buried)])
        elif alive:
            worker = alive[pick // 8 % len(alive)].worker
            is_ours = not launcher.is_static(worker.slot)
            slot_added = SlotAdded(worker.slot, launcher.pool_of[worker.slot], is_ours)
            # The core must ignore the kind of batching in a second WorkerReady.
            news = [slot_added, WorkerConnected(worker), WorkerReady(worker, Batching.WHOLE)]
        else:
            return False
        launcher.tell(news[pick // 2 % len(news)])
        return True


def _news_of_the_dead(worker: WorkerId) -> list[Event]:
    stale_reply = WorkerReply(Outcome.ANSWER, value=value_of(RequestId(0), worker))
    return [
        WorkerReady(worker, Batching.EACH),
        WorkerLost(worker, "again"),
        WorkerLost(worker, "again", undelivered=True),
        ReplyArrived(worker, stale_reply),
        BatchReplied(worker, (stale_reply, stale_reply)),
    ]


class Links:
    """The balancer's ends of the links to the workers. They deliver tasks, and filter replies."""

    def __init__(self, world: World, launcher: Launcher) -> None:
        self._world = world
        self._launcher = launcher
        self._awaited: dict[WorkerId, Task] = {}

    def forward(self, task: Task) -> None:
        process = self._launcher.processes[process_of(task.worker)]
        track = self._world.track(task.worker.slot)
        self._awaited[task.worker] = task
        if process.hears(task.worker):
            self._world.later(track.steps_s(0, 1), partial(process.deliver, task))
        elif self._launcher.is_drawn(Fault.LOST_TASK, task.worker.slot, 0.5):
            pass  # the link has not noticed the death yet: the task is lost silently
        else:
            self._world.faults["undelivered"] += 1
            self._report_undelivered(task.worker)

    def _report_undelivered(self, worker: WorkerId) -> None:
        self._launcher.tell(WorkerLost(worker, "gone", undelivered=True))

    def is_heard(self, event: Event) -> bool:
        """Whether the event reaches the core. Like a real REQ socket, a link drops a reply that
        does not belong to its latest request."""
        if isinstance(event, WorkerLost):
            self._awaited.pop(event.worker, None)
        if not isinstance(event, Reply):
            return True
        task = self._awaited.get(event.worker)
        if task is not None and not belongs_to(event, task):
            return False
        self._awaited.pop(event.worker, None)
        return True
