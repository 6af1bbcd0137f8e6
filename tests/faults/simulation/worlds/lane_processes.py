"""Simulated worker processes with lanes, and the links to them."""

from enum import StrEnum
from functools import partial

from balancer.protocol.vocabulary import WorkerId
from balancer.router.core.actions import Cancel, Forward
from balancer.router.core.events import (
    ReplyArrived,
    WorkerBlocked,
    WorkerClosing,
    WorkerLost,
    WorkerUnblocked,
)
from tests.faults.simulation.worlds.fault_injection import Links
from tests.faults.simulation.worlds.processes import Process
from tests.faults.simulation.worlds.scenario import Behaviour
from tests.faults.simulation.worlds.tasks import Reply, Task, process_of

_FOR_EVER_S = 5000.0


class LaneFault(StrEnum):
    """What can go wrong only in a process with lanes."""

    BLOCKED = "blocked loop"
    KNOWN_BLOCKER = "blocked by a known request"
    UNBLOCKED = "loop runs again"
    CANCELLED = "task cancelled"
    NOT_CANCELLED = "thread not cancelled"
    CLOSING = "closing"


class LaneProcess(Process):
    """A process that runs a request in each of its lanes, as tasks or in threads."""

    def __init__(self, *arguments, lanes: int, has_threads: bool, may_block: bool) -> None:
        super().__init__(*arguments)
        self.lanes = lanes
        self._has_threads = has_threads
        self._may_block = may_block
        self._tasks: dict[WorkerId, Forward] = {}
        self._is_reported = False
        """True if the balancer was told that the loop is blocked."""

    @property
    def is_busy(self) -> bool:
        return bool(self._tasks)

    def hears(self, worker: WorkerId) -> bool:
        return super().hears(process_of(worker))

    def has_in_hand(self, task: Task) -> bool:
        return self.is_alive and self._tasks.get(task.worker) is task

    # --- what others do to it -----------------------------------------------------------------

    def _accept(self, task: Forward) -> None:
        self._tasks[task.worker] = task
        if self._is_leaving or self._world.now > task.expires_at:
            self._reply(task, Behaviour.EXPIRED)
        else:
            self._begin(task, self.take_up(task))

    def cancel(self, task: Forward) -> None:
        """Cancel a request. An async task ends at once and replies, but a thread goes on."""
        if not self.has_in_hand(task) or self.waits_for_thaw(partial(self.cancel, task)):
            return
        if self._has_threads:
            self._world.faults[LaneFault.NOT_CANCELLED] += 1
        else:
            self._world.faults[LaneFault.CANCELLED] += 1
            self._reply(task, Behaviour.EXPIRED)

    def leave(self) -> None:
        """Take no further request, and stop when the current ones are done."""
        self._is_leaving = True
        if self.hears(self.worker):
            self._world.mail.append(WorkerClosing(self.worker))
        self._world.later(self._track.steps_s(0, 2), self._end_if_done)

    def relink(self, worker: WorkerId) -> None:
        super().relink(worker)
        self._tasks.clear()
        self._is_reported = False
        self._end_if_done()

    def freeze(self, duration_s: float, lane: int = 0) -> None:
        """Block the event loop. If the block lasts, the balancer is told of it after a while."""
        self._thaws_at = max(self._thaws_at, self._world.now + duration_s)
        after_s = self._track.choice((0.25, 0.5, 2.0))
        self._world.later(after_s, partial(self._report, WorkerBlocked(self.worker, lane, after_s)))

    def _report(self, event: WorkerBlocked) -> None:
        if self.is_frozen and self.is_ready and self.hears(event.worker) and not self._is_reported:
            self._is_reported = True
            self._world.faults[LaneFault.KNOWN_BLOCKER if event.lane else LaneFault.BLOCKED] += 1
            self._world.mail.append(event)
            self._report_thaw(event.worker)

    def _report_thaw(self, worker: WorkerId) -> None:
        if self.hears(worker) and not self.waits_for_thaw(partial(self._report_thaw, worker)):
            self._is_reported = False
            self._world.faults[LaneFault.UNBLOCKED] += 1
            self._world.mail.append(WorkerUnblocked(worker))

    # --- what it does -------------------------------------------------------------------------

    def _begin(self, task: Forward, behaviour: Behaviour) -> None:
        """Begin a request. If the process may block, every third request that takes long blocks the
        event loop. A thread does so in C code, so that the worker cannot name the blocking lane."""
        is_long = behaviour in (Behaviour.HANGS, Behaviour.LATE, Behaviour.SLOW)
        if not (self._may_block and is_long and task.request % 3 == 0):
            super()._begin(task, behaviour)
            return
        is_endless = behaviour is Behaviour.HANGS and not self._is_static
        duration_s = _FOR_EVER_S if is_endless else self._track.duration_s(0.25, 3.0)
        self.freeze(duration_s, 0 if self._has_threads else task.worker.lane)
        self._reply(task, behaviour)

    def finish(self, task: Task, event: Reply) -> None:
        del self._tasks[task.worker]
        if self.hears(task.worker):
            self._world.mail.append(ReplyArrived(task.worker, event.reply))
        self._end_if_done()

    def _end_if_done(self) -> None:
        if self._is_leaving and not self._tasks:
            self.die()


class LaneLinks(Links):
    """The links of a world in which some processes have lanes."""

    def cancel(self, order: Cancel) -> None:
        """Deliver the cancellation, no earlier than the request that it is for."""
        process = self._launcher.processes[process_of(order.worker)]
        task = self._awaited.get(order.worker)
        if task is not None:
            delay_s = self._world.track(order.worker.slot).steps_s(1, 2)
            self._world.later(delay_s, partial(process.cancel, task))

    def _report_undelivered(self, worker: WorkerId) -> None:
        if worker.lane:
            lost = WorkerLost(process_of(worker), "gone", undelivered_lanes=(worker.lane,))
            self._launcher.tell(lost)
        else:
            super()._report_undelivered(worker)
