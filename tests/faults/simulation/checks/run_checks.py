"""Checks that a request never runs twice at once, judged by the simulated processes themselves.

These checks need no model of the core. They also apply to worlds with lanes and streams.
"""

from collections import defaultdict
from collections.abc import Sequence

from balancer.protocol.vocabulary import Reason, RequestId, WorkerId
from balancer.router.core import events as ev
from balancer.router.core.actions import Action, Answer, Hedge, Kill, Refuse
from tests.faults.simulation.records.records import Violation
from tests.faults.simulation.worlds.launcher import Launcher
from tests.faults.simulation.worlds.tasks import Task, forwards_of, process_of

ONE_RUN = "one run at a time"
WAIT_FOR_NO_RUN = (Reason.DEADLINE, Reason.DRAINING)
"""The errors that a client gets although a run of its request has not ended."""


class RunWatch:
    """Objects if a request goes to a worker or gets its error while a process still runs it.

    A hedged request is exempt. So is a run that the balancer cannot end, because its process cannot
    be killed or reached.
    """

    def __init__(self, launcher: Launcher) -> None:
        self._launcher = launcher
        self._tasks: defaultdict[RequestId, list[Task]] = defaultdict(list)
        self._hedged: set[RequestId] = set()
        self._answered: set[RequestId] = set()
        self._unwound: set[RequestId] = set()
        self._in_reach: set[WorkerId] = set()
        """The processes that the balancer can kill, and has not been told to forget."""
        self._killed: set[WorkerId] = set()

    def observe(self, event: ev.Event | None, actions: Sequence[Action]) -> None:
        """Check one step. Call it before the world carries out the actions."""
        if isinstance(event, ev.SlotRemoved):
            self._forget(event.slot, before=None)
        elif isinstance(event, ev.WorkerConnected):
            self._note_connected(event)
        for action in actions:
            if isinstance(action, Task):
                self._check_task(action)
            elif isinstance(action, Hedge):
                self._hedged.add(action.forward.request)
            elif isinstance(action, Answer):
                self._answered.add(action.request)
            elif isinstance(action, Refuse) and action.reason not in WAIT_FOR_NO_RUN:
                self._check_runs_nowhere(action.request, action)
            elif isinstance(action, Kill):
                self._check_kill(action)

    def _note_connected(self, event: ev.WorkerConnected) -> None:
        if not event.beside_older:
            self._forget(event.worker.slot, before=event.worker)
        if event.takes_kill_orders or not self._launcher.is_static(event.worker.slot):
            self._in_reach.add(event.worker)

    def _forget(self, slot: str, before: WorkerId | None) -> None:
        """Note that the balancer must take the slot's processes for dead. It must still await the
        end of those that it has killed."""
        older = {one for one in self._in_reach if one.slot == slot and (not before or one < before)}
        self._in_reach -= older - self._killed

    def _check_task(self, task: Task) -> None:
        for forward in forwards_of(task):
            if forward.request in self._unwound:
                raise Violation("unwinding", f"{forward}, and an earlier run has cleaned up")
            self._check_runs_nowhere(forward.request, task)
            self._tasks[forward.request].append(task)

    def _check_runs_nowhere(self, request: RequestId, action: Action) -> None:
        for task in self._tasks.get(request, ()) if request not in self._hedged else ():
            worker = process_of(task.worker)
            process = self._launcher.processes[worker]
            if process.has_in_hand(task) and process.hears(worker) and worker in self._in_reach:
                raise Violation(ONE_RUN, f"{action}, and {task.worker} still runs it")

    def _check_kill(self, order: Kill) -> None:
        self._killed.add(order.worker)
        if order.may_unwind:
            if not self._answered.isdisjoint(order.requests):
                raise Violation("unwinding", f"{order}, and its client has an answer")
            self._unwound.update(order.requests)
