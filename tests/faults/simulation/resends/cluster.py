"""The processes of a world with resent calls, and their launcher. Both outlive a balancer."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from math import inf

from balancer.protocol.vocabulary import (
    CHUNK_STATUS,
    END_STATUS,
    Batching,
    Outcome,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from tests.faults.simulation.records.records import TINY_S, Violation
from tests.faults.simulation.resends.calls import LIMIT_S, Call, Finds, Job, Kind, Run
from tests.faults.simulation.worlds.world import World

POOL = "a"
NOTICED_S = 0.2
"""The longest time until the balancer learns that a process or an inherited run has ended."""
_CHUNKS = 2
_END = WorkerReply(Outcome.ANSWER, END_STATUS)


@dataclass(frozen=True)
class WorkerKind:
    """What all workers of a world have in common."""

    lanes: int
    has_threads: bool
    """True if a lane cannot be cancelled."""
    batching: Batching
    is_app: bool
    stops_first: bool


@dataclass(eq=False)
class _Process:
    id: WorkerId
    idle_since: float
    runs: list[Run] = field(default_factory=list)
    is_linked: bool = False
    """True if the present balancer has a link to it."""
    is_leaving: bool = False
    is_killed: bool = False


class Cluster:
    """Carries out the core's orders, and objects to those that harm a run.

    ``tell`` passes an event to the core at once, with the calls that the event can answer.
    ``call_of`` returns the call of a request.
    """

    def __init__(
        self,
        world: World,
        kind: WorkerKind,
        slots: list[str],
        tell: Callable[..., None],
        call_of: Callable[[RequestId], Call],
    ) -> None:
        self._world, self._kind, self._slots = world, kind, slots
        self._tell, self._call_of = tell, call_of
        self._track = world.track("cluster")
        self._processes: dict[WorkerId, _Process] = {}
        self._starts = Counter[str]()
        self._inherited: list[Run] = []
        self._once_ids: list[bytes] = []
        self._balancer: object | None = None
        """Stands for the balancer that is up, so that no later one gets news that was for it."""
        for slot in slots:
            self._come_up(self._newest(slot))

    def idle_since(self) -> float:
        """Return since when some worker has had nothing to do, or infinity if none is free."""
        free = [one for one in self._processes.values() if not (one.runs or one.is_leaving)]
        return min((one.idle_since for one in free if one.is_linked), default=inf)

    def runs(self) -> list[Run]:
        return [run for process in self._processes.values() for run in process.runs]

    def situation_of(self, run: Run) -> Finds:
        if run.restarts:
            return Finds.INHERITED if run.restarts == 1 else Finds.INHERITED_TWICE
        if not run.can_answer:
            return run.doom or Finds.STREAM
        if self._kind.is_app:
            return Finds.APP
        if self._process_of(run.worker).is_leaving:
            return Finds.REPLACED
        return Finds.LANE if run.worker.lane else Finds.BATCH if run.calls[1:] else Finds.WORKER

    def perform(self, action: act.Action) -> None:
        match action:
            case act.Forward():
                self._begin(action.worker, [action.request])
            case act.ForwardBatch(worker, forwards):
                self._begin(worker, [one.request for one in forwards])
            case act.Continue(forward) if run := self._run_in(forward.worker):
                self._resume(run, self._reply)
            case act.CloseStream(worker) if run := self._run_in(worker):
                if run.calls[0].chunks and not run.calls[0].is_over:
                    raise Violation("no healthy run is ended", f"{action} hits {run}")
                self._resume(run, self._close)
            case act.Cancel(lane) if run := self._run_in(lane):
                self._doom(run, Finds.CANCELLED)
                if not self._kind.has_threads:
                    self._after(3.0, self._end_run, run, WorkerReply(Outcome.EXPIRED))
            case act.Kill(worker) if process := self._processes.get(worker):
                process.is_killed = process.is_leaving = True
                for run in process.runs:
                    self._doom(run, Finds.KILLED)
                self._after(self._track.choice((0.0, 3.0)), self._end, process)
            case act.Released(worker) if process := self._processes.get(worker):
                process.is_linked, process.is_leaving = False, True
                self._after(0.0, self._end, process)
            case act.Replace(worker) | act.WorkerFailing(worker):
                self._after(0.0, self.replace, worker.slot)
            case act.Forget(request) if self._kind.is_app and (run := self._call_of(request).run):
                run.is_given_up |= request in run.requests and self._track.chance(0.5)

    def _doom(self, run: Run, doom: Finds) -> None:
        is_needed = not all(call.is_cancelled for call in run.calls)
        # The balancer cannot know what else a process with lanes runs for an earlier balancer.
        is_excused = run.doom or (run.restarts and run.worker.lane)
        if is_needed and not is_excused and self._world.now < run.limit_at - TINY_S:
            raise Violation("no healthy run is ended", f"{run} is ended before its limit")
        run.doom = doom

    def _after(self, longest_s: float, happening: Callable[..., None], *arguments: object) -> None:
        self._world.later(self._track.duration_s(0.0, longest_s), partial(happening, *arguments))

    # --- the balancer goes and comes --------------------------------------------------------------

    def lose_balancer(self) -> None:
        self._balancer = None
        self._inherited = self.runs()
        for process in self._processes.values():
            process.is_linked = False
            self._after(0.0, self._end_if_done, process)
            for run in process.runs:
                run.restarts += 1
                if run.is_paused:
                    self._resume(run, self._close)
                self._world.at(run.limit_at + LIMIT_S, partial(self._end_if_running, run))

    def meet_balancer(self) -> None:
        self._balancer = object()
        self._tell(ev.OnceIdsRestored(tuple(self._once_ids)))
        if self._inherited:
            self._tell_inherited()
        for slot in self._slots:
            self._tell(ev.SlotAdded(slot, POOL))
        for process in [one for one in self._processes.values() if not one.is_leaving]:
            self._link(process)

    def _tell_inherited(self) -> None:
        calls = [call.id for run in self._inherited for call in run.calls]
        self._tell(ev.RunsInherited(frozenset(calls)))

    def _forget_inherited(self, run: Run) -> None:
        if run in self._inherited:
            self._inherited.remove(run)
            self._tell_inherited()

    # --- the life of a process --------------------------------------------------------------------

    def crash(self, slot: str) -> None:
        if process := self._processes.get(self._newest(slot)):
            self._end(process)

    def replace(self, slot: str) -> None:
        """Give the slot a new process, as recycling does."""
        process = self._processes.get(self._newest(slot))
        if process is None or process.is_leaving or not process.is_linked:
            return
        process.is_leaving = True
        if self._kind.stops_first:
            self._tell(ev.SlotVacated(process.id))
        else:
            self._start_after(process.id)

    def _newest(self, slot: str) -> WorkerId:
        return WorkerId(slot, self._starts[slot] + 1)

    def _start_after(self, older: WorkerId) -> None:
        if older == self._newest(older.slot):
            self._starts[older.slot] += 1
            self._after(2.0, self._come_up, self._newest(older.slot))

    def _come_up(self, worker: WorkerId) -> None:
        process = self._processes[worker] = _Process(worker, self._world.now)
        if self._balancer is not None:
            self._link(process)

    def _link(self, process: _Process) -> None:
        process.is_linked = True
        self._tell(ev.WorkerConnected(process.id, beside_older=True))
        if self._kind.lanes > 1 or not process.runs:
            self._answer_ping(process)

    def _answer_ping(self, process: _Process) -> None:
        process.idle_since = self._world.now
        self._tell(ev.WorkerReady(process.id, self._kind.batching, lanes=self._kind.lanes))

    def _end_if_done(self, process: _Process) -> None:
        """End a replaced process that no balancer will release."""
        if process.is_leaving and not (process.is_linked or process.runs):
            self._end(process)

    def _end_if_running(self, run: Run) -> None:
        """End the process of a run that crashes, or that is inherited and hangs."""
        if _is_running(run):
            self._end(self._process_of(run.worker))

    def _end(self, process: _Process) -> None:
        if self._processes.pop(process.id, None) is None:
            return
        for run in list(process.runs):
            self._remove(run, process)
        self._after(NOTICED_S, self._report_end, process, process.is_linked and self._balancer)

    def _report_end(self, process: _Process, balancer: object) -> None:
        if balancer is self._balancer:
            self._tell(ev.WorkerLost(process.id))
        self._start_after(process.id)

    # --- a run ------------------------------------------------------------------------------------

    def _process_of(self, worker: WorkerId) -> _Process:
        return self._processes[worker._replace(lane=0)]

    def _run_in(self, worker: WorkerId) -> Run | None:
        return next((run for run in self.runs() if run.worker == worker and not run.restarts), None)

    def _begin(self, worker: WorkerId, requests: list[RequestId]) -> None:
        calls = [self._call_of(request) for request in requests]
        self._once_ids += [call.id for call in calls if call.kind is Kind.ONCE]
        if worker._replace(lane=0) not in self._processes:
            return
        run = Run(worker, requests, calls, self._world.now + LIMIT_S)
        jobs: list[Job] = []
        for call in calls:
            if call.run is not None:
                raise Violation("runs of a call never overlap", f"{run} begins beside {call.run}")
            if call.kind is Kind.ONCE and call.runs:
                raise Violation("a call with once runs once", str(run))
            jobs.append(call.jobs[min(call.runs, len(call.jobs) - 1)])
            call.run, call.runs = run, call.runs + 1
        self._process_of(worker).runs.append(run)
        if (takes_s := max(job.takes_s for job in jobs)) < inf:
            end = self._end_if_running if any(job.crashes for job in jobs) else self._reply
            self._world.later(takes_s, partial(end, run))

    def _resume(self, run: Run, then: Callable[[Run], None]) -> None:
        run.is_paused, run.limit_at = False, self._world.now + LIMIT_S
        self._after(1.5, then, run)

    def _reply(self, run: Run) -> None:
        if not _is_running(run):
            return
        first = run.calls[0]
        if first.kind is not Kind.STREAM or run.is_given_up:
            values = [b"given up" if run.is_given_up else call.result() for call in run.calls]
            self._end_run(run, *[WorkerReply(Outcome.ANSWER, 200, value) for value in values])
        elif run.chunks == _CHUNKS or run.restarts or run.doom:
            self._close(run)
        else:
            chunk = WorkerReply(Outcome.ANSWER, CHUNK_STATUS, first.result(run.chunks))
            answering = run.calls if run.can_answer else []
            run.is_paused, run.chunks = True, run.chunks + 1
            self._tell(ev.ChunkArrived(run.worker, chunk), answering)

    def _close(self, run: Run) -> None:
        self._end_run(run, _END)

    def _end_run(self, run: Run, *replies: WorkerReply) -> None:
        if not _is_running(run):
            return
        process = self._process_of(run.worker)
        # A killed process may still reply, but its ``finally`` blocks run until it has ended.
        if not process.is_killed:
            self._remove(run, process)
        if not run.restarts:
            self._tell(_event_for(run.worker, replies), run.calls if run.can_answer else [])
        elif process.is_linked and self._kind.lanes == 1:
            self._answer_ping(process)
        self._end_if_done(process)

    def _remove(self, run: Run, process: _Process) -> None:
        process.runs.remove(run)
        process.idle_since = self._world.now
        for call in run.calls:
            call.run, call.run_ended_at = None, self._world.now
        if run.restarts:
            self._after(NOTICED_S, self._forget_inherited, run)


def _is_running(run: Run) -> bool:
    return run.calls[0].run is run


def _event_for(worker: WorkerId, replies: tuple[WorkerReply, ...]) -> ev.Event:
    if len(replies) > 1:
        return ev.BatchReplied(worker, replies)
    return (ev.ChunkArrived if replies[0] is _END else ev.ReplyArrived)(worker, replies[0])
