"""Play a load through the real core in virtual time. The workers answer or raise, and die only
if the core kills them."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from heapq import heappop, heappush
from itertools import count
from random import Random
from typing import Any

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import Policy, PoolSettings, WorkerRange
from balancer.protocol.vocabulary import STATUS, Reason, WorkerId
from balancer.router.core import events as ev
from balancer.router.core.actions import (
    Action,
    Answer,
    AskIdle,
    Forward,
    Kill,
    Refuse,
    StartWorker,
    StopWorker,
    WorkerFailing,
)
from balancer.router.core.dispatcher import Dispatcher
from tests.support.core.story import POOL, START, answer, comes_up, connects, ready, request


@dataclass
class Job:
    """One request, and what became of it."""

    sent_at: float
    takes_s: float
    client: str = "client"
    is_bad: bool = False
    fails_after_s: float = 0.0002
    wishes: dict = field(default_factory=dict)
    status: int = 0
    ended_at: float = 0.0
    refusal: Refuse | None = None


def arrivals(dice: Random, per_s: float, begin: float, end: float) -> Iterator[float]:
    while (begin := begin + dice.expovariate(per_s)) < end:
        yield begin


def default_limits(**chosen: Any) -> Limits:
    """Return the limits of a cluster whose user has chosen only these."""
    limits = Limits(
        has_default_deadline="deadline_s" not in chosen,
        has_default_limit="try_timeout_s" not in chosen,
        try_timeout_s=chosen.get("deadline_s", Limits().try_timeout_s),
    )
    return replace(limits, **chosen)


class Traffic:
    """Plays the jobs when it is created, and writes the outcome into each job.

    A worker fails every job while ``fails`` says so, and its first job takes ``warm_up_s`` longer.
    With ``least``, the pool has a range with that lower bound, and a worker takes ``start_s`` to
    start and as long to exit.
    """

    def __init__(
        self,
        workers: int,
        jobs: Iterable[Job],
        fails: Callable[[WorkerId, float], bool] = lambda worker, now: False,
        *,
        policy: Policy = Policy.RECENT,
        warm_up_s: float = 0.0,
        least: int | None = None,
        start_s: float = 0.0,
        core: type[Dispatcher] = Dispatcher,
        **limits,
    ) -> None:
        self.jobs = sorted(jobs, key=lambda job: job.sent_at)
        self.failing: list[WorkerId] = []
        """The workers that were reported as failing, and replaced."""
        self.longest_queue = self.upsets = 0
        """An upset is a time without an idle worker in which a deadline was missed."""
        self._is_upset = False
        self._fails = fails
        self._warm_up_s = warm_up_s
        self._warm: set[WorkerId] = set()
        self._start_s = start_s
        self.starts: Counter[str] = Counter()
        """For each slot, how many workers were started after the load began."""
        bounds = None if least is None else WorkerRange(least)
        settings = {POOL: PoolSettings(policy=policy, range=bounds)}
        self._core = core(default_limits(**limits), [POOL], settings)
        for number in range(workers):
            slot = f"w{number}"
            is_spare = least is not None and number >= least
            beginning = [ev.SlotSpare(slot, POOL)] if is_spare else comes_up(slot)
            for event in (ev.SlotAdded(slot, POOL), *beginning):
                self._core.step(event, START)
        self._events: list[tuple[float, int, ev.Event]] = []
        self._order = count()
        for number, job in enumerate(self.jobs):
            self._at(job.sent_at, request(number, job.client, **job.wishes))
        while self._events or self._core.open_requests:
            self._step()

    def _at(self, now: float, event: ev.Event) -> None:
        heappush(self._events, (now, next(self._order), event))

    def _step(self) -> None:
        due_at = self._core.next_deadline()
        if due_at is not None and (not self._events or due_at < START + self._events[0][0]):
            now, actions = due_at - START, self._core.expire(due_at)
        else:
            now, _, event = heappop(self._events)
            actions = self._core.step(event, START + now)
        for action in actions:
            self._perform(action, now)
        self._is_upset &= self._core.has_no_idle_worker
        self.longest_queue = max(self.longest_queue, len(self._core.queue))

    def _perform(self, action: Action, now: float) -> None:
        match action:
            case Forward(worker, number):
                job, name = self.jobs[number], f"{worker.slot}#{worker.incarnation}"
                is_error = job.is_bad or self._fails(worker, now)
                takes_s = job.fails_after_s if is_error else job.takes_s
                takes_s += 0.0 if worker in self._warm else self._warm_up_s
                self._warm.add(worker)
                self._at(now + takes_s, answer(name, 500 if is_error else 200))
            case Answer(number, _, reply):
                self.jobs[number].status, self.jobs[number].ended_at = reply.status, now
            case Refuse(number, reason):
                job = self.jobs[number]
                job.status, job.ended_at, job.refusal = STATUS[reason], now, action
                if reason is Reason.DEADLINE and not self._is_upset:
                    self._is_upset, self.upsets = True, self.upsets + 1
            case WorkerFailing(worker, is_repeat=False):
                self.failing.append(worker)
                successor = self._next_worker(worker.slot)
                self._at(now + 10, connects(successor, beside_older=True))
                self._at(now + 10, ready(successor))
            case Kill(worker):
                self._at(now, ev.WorkerLost(worker))
                if worker.incarnation > self.starts[worker.slot]:
                    for event in comes_up(self._next_worker(worker.slot)):
                        self._at(now + self._start_s, event)
            case StartWorker(slot):
                for event in comes_up(self._next_worker(slot)):
                    self._at(now + self._start_s, event)
            case AskIdle(worker):
                self._at(now, ev.IdleAnswered(worker))
            case StopWorker(worker):
                self._at(now + self._start_s, ev.SlotSpare(worker.slot, POOL))

    def _next_worker(self, slot: str) -> str:
        self.starts[slot] += 1
        return f"{slot}#{self.starts[slot] + 1}"
