"""Traffic through the core in virtual time, with requests that crash, hang or block workers."""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import partial
from heapq import heappop, heappush
from itertools import count

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import STATUS, Outcome, WorkerId, WorkerReply
from balancer.router.core import events as ev
from balancer.router.core.actions import (
    Action,
    Answer,
    Cancel,
    Forward,
    Kill,
    Refuse,
    Replace,
    WorkerFailing,
)
from balancer.router.core.dispatcher import Dispatcher
from tests.support.core.story import POOL, START, request

BLOCK_NOTICED_S = 2.0
_ANSWER = WorkerReply(Outcome.ANSWER, 200, b"\x01")
_DECLINING = "declining"
_EMPTY = WorkerReply(Outcome.EMPTY)
_CANCELLED = WorkerReply(Outcome.EXPIRED)


class Kind(StrEnum):
    GOOD = "good"
    UNLUCKY = "hangs in its first worker"
    HANG = "hangs"
    CRASH = "crashes"
    BLOCK = "blocks the event loop"
    COMPUTE = "blocks the event loop until it is answered"
    LEAK = "is answered, and makes all later requests of its process hang"


@dataclass(eq=False)
class Call:
    """One request, and what became of it. A bad request does its harm after ``takes_s``."""

    sent_at: float
    takes_s: float
    kind: Kind = Kind.GOOD
    timeout_s: float | None = None
    client: str = "client"
    once: bool = False
    is_item: bool = False
    status: int = 0
    ended_at: float = 0.0
    began_at: list[float] = field(default_factory=list)
    was_neighbour: bool = False
    """True if it was in a process that another request crashed or blocked."""

    def fresh(self) -> Call:
        return replace(self, status=0, ended_at=0.0, began_at=[], was_neighbour=False)


@dataclass(frozen=True)
class Setup:
    """The workers of a pool, and the settings of its cluster."""

    workers: int
    lanes: int = 1
    has_threads: bool = False
    """True if the lanes are threads. A thread cannot be cancelled, and the worker cannot name the
    thread that holds the GIL."""
    start_s: float = 0.3
    has_default_limit: bool = True
    """False if the user has set ``try_timeout``, so that no call's timeout extends it."""
    try_timeout_s: float = Limits().try_timeout_s
    kills: tuple[tuple[float, str], ...] = ()
    """The kills from outside, each as its time and its slot."""
    declining: int = 0
    """The number of workers in an earlier pool, which declines every request after a millisecond.
    """


@dataclass(eq=False)
class Process:
    runs: dict[WorkerId, Forward] = field(default_factory=dict)
    is_blocked: bool = False
    has_leaked: bool = False
    computing: list[Forward] = field(default_factory=list)
    """The calls of the kind COMPUTE. The first blocks the loop, and the others wait for it."""


class FaultyTraffic:
    """Plays copies of the calls when it is created; ``calls`` then has their outcomes. Each process
    that is lost or replaced gets a successor."""

    def __init__(
        self, setup: Setup, calls: Iterable[Call], core: type[Dispatcher] = Dispatcher
    ) -> None:
        self.calls = [call.fresh() for call in calls]
        self.starts = Counter[str]()
        self._setup = setup
        limits = Limits(
            has_default_deadline=True,
            has_default_limit=setup.has_default_limit,
            try_timeout_s=setup.try_timeout_s,
        )
        self._core = core(limits, [_DECLINING, POOL] if setup.declining else [POOL])
        self._processes: dict[WorkerId, Process] = {}
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()
        self._now = 0.0
        pools = {f"w{number}": POOL for number in range(setup.workers)}
        pools |= {f"d{number}": _DECLINING for number in range(setup.declining)}
        for slot, pool in pools.items():
            self.starts[slot] = 1
            self._tell(ev.SlotAdded(slot, pool))
            self._come_up(WorkerId(slot, 1))
        for number, call in enumerate(self.calls):
            wishes = {"timeout_s": call.timeout_s, "once": call.once, "is_item": call.is_item}
            sender = b"map" if call.is_item else b"%d" % number
            arrival = request(number, call.client, sender=sender, **wishes)
            self._after(call.sent_at, self._tell, arrival)
        for at, slot in setup.kills:
            self._after(at, lambda slot: self._crash(WorkerId(slot, self.starts[slot])), slot)
        while self._due or self._core.open_requests:
            self._step()

    def _after(self, delay_s: float, function: Callable[..., None], *arguments: object) -> None:
        heappush(self._due, (self._now + delay_s, next(self._order), partial(function, *arguments)))

    def _step(self) -> None:
        due_at = self._core.next_deadline()
        if due_at is not None and (not self._due or due_at < START + self._due[0][0]):
            due_at = max(due_at, START + self._now)
            self._now = due_at - START
            self._perform(self._core.expire(due_at))
        else:
            self._now, _, happening = heappop(self._due)
            happening()

    def _tell(self, event: ev.Event) -> None:
        self._perform(self._core.step(event, START + self._now))

    def _perform(self, actions: list[Action]) -> None:
        for action in actions:
            match action:
                case Forward():
                    self._begin(action)
                case Answer(number) | Refuse(number):
                    is_answer = isinstance(action, Answer)
                    self.calls[number].status = 200 if is_answer else STATUS[action.reason]
                    self.calls[number].ended_at = self._now
                case Cancel(lane) if not self._setup.has_threads:
                    run = self._processes[lane._replace(lane=0)].runs.get(lane)
                    if run is not None:
                        self._after(0.001, self._reply, run, _CANCELLED)
                case Kill(worker):
                    del self._processes[worker]
                    self._start_successor(worker)
                    self._after(0.001, self._tell, ev.WorkerLost(worker))
                case Replace(worker) | WorkerFailing(worker):
                    self._start_successor(worker)

    def _start_successor(self, worker: WorkerId) -> None:
        if self.starts[worker.slot] == worker.incarnation:
            self.starts[worker.slot] += 1
            successor = WorkerId(worker.slot, worker.incarnation + 1)
            self._after(self._setup.start_s, self._come_up, successor)

    def _come_up(self, worker: WorkerId) -> None:
        self._processes[worker] = Process()
        self._tell(ev.WorkerConnected(worker, beside_older=True))
        self._tell(ev.WorkerReady(worker, lanes=self._setup.lanes))

    def _begin(self, run: Forward) -> None:
        call, process = self.calls[run.request], self._processes[run.worker._replace(lane=0)]
        process.runs[run.worker] = run
        if run.worker.slot.startswith("d"):
            self._after(0.001, self._reply, run, _EMPTY)
            return
        call.began_at.append(self._now)
        call.was_neighbour |= process.is_blocked
        if process.has_leaked:
            return
        process.has_leaked = call.kind is Kind.LEAK
        if call.kind in (Kind.GOOD, Kind.LEAK) or (call.kind is Kind.UNLUCKY and run.attempt > 1):
            self._after(call.takes_s, self._reply, run, _ANSWER)
        elif call.kind is Kind.COMPUTE:
            process.computing.append(run)
            if len(process.computing) == 1:
                self._compute(process)
        elif call.kind in (Kind.CRASH, Kind.BLOCK):
            self._after(call.takes_s, self._do_harm, run, call.kind)

    def _compute(self, process: Process) -> None:
        """Let the first call that waits for the loop block it. Skip one that has expired."""
        run = process.computing[0]
        worker = run.worker._replace(lane=0)
        is_expired = START + self._now > run.expires_at
        takes_s = 0.0 if is_expired else self.calls[run.request].takes_s

        def finish() -> None:
            self._tell(ev.WorkerUnblocked(worker))
            self._reply(run, _CANCELLED if is_expired else _ANSWER)
            del process.computing[0]
            if process.computing:
                self._compute(process)

        if takes_s > BLOCK_NOTICED_S:
            blocked = ev.WorkerBlocked(worker, run.worker.lane, BLOCK_NOTICED_S)
            self._after(BLOCK_NOTICED_S, self._tell, blocked)
        self._after(takes_s, finish)

    def _crash(self, worker: WorkerId) -> None:
        del self._processes[worker]
        self._start_successor(worker)
        self._tell(ev.WorkerLost(worker))

    def _process_that_runs(self, run: Forward) -> Process | None:
        process = self._processes.get(run.worker._replace(lane=0))
        is_running = process is not None and process.runs.get(run.worker) is run
        return process if is_running and not process.is_blocked else None

    def _reply(self, run: Forward, reply: WorkerReply) -> None:
        if (process := self._process_that_runs(run)) is not None:
            del process.runs[run.worker]
            self._tell(ev.ReplyArrived(run.worker, reply))

    def _do_harm(self, run: Forward, kind: Kind) -> None:
        worker, process = run.worker._replace(lane=0), self._process_that_runs(run)
        if process is None:
            return
        for other in process.runs.values():
            self.calls[other.request].was_neighbour |= other is not run
        if kind is Kind.CRASH:
            self._crash(worker)
        elif run.worker.lane:
            process.is_blocked = True
            lane = 0 if self._setup.has_threads else run.worker.lane
            self._after(
                BLOCK_NOTICED_S, self._tell, ev.WorkerBlocked(worker, lane, BLOCK_NOTICED_S)
            )
