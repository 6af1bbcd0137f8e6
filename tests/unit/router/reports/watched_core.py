"""The real core together with the monitoring that watches it."""

from dataclasses import replace
from itertools import count
from typing import Any

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.protocol.vocabulary import (
    CHUNK_STATUS,
    ClientId,
    Outcome,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.router.clients.failed_requests import FailedRequests
from balancer.router.core import events as ev
from balancer.router.core.actions import Action, Forward
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import Reconfigured, SlotSpare
from balancer.router.reports.monitoring import Monitoring

CLIENT = ClientId(b"client")
FIRST = WorkerId("a-1", 1)


class Watched:
    """A core with the pool ``a``, and its monitoring. Requests are named by their numbers."""

    def __init__(self, lanes: int = 64, is_ours: bool = True) -> None:
        self.now = 0.0
        self.lines: list[str] = []
        self.holders: dict[int, WorkerId] = {}
        self.core = Dispatcher(Limits(), ["a"])
        self.monitoring = Monitoring(str, FailedRequests({}, str), find_worker=self.core.pools.find)
        self._lanes = lanes
        self._numbers = count(1)
        self.add(FIRST, is_ours)

    def add(self, worker: WorkerId, is_ours: bool = True) -> None:
        self.tell(ev.SlotAdded(worker.slot, "a", is_ours))
        self.tell(ev.WorkerConnected(worker))
        self.tell(ev.WorkerReady(worker, lanes=self._lanes))

    def tell(self, event: ev.Event) -> None:
        self._record(event, self.core.step(event, self.now))

    def wait_until(self, instant: float) -> None:
        while (due_at := self.core.next_deadline()) is not None and due_at <= instant:
            self.now = due_at
            self._record(None, self.core.expire(due_at))
        self.now = instant

    def _record(self, event: ev.Event | None, actions: list[Action]) -> None:
        self.holders |= {a.request: a.worker for a in actions if isinstance(a, Forward)}
        messages = self.monitoring.record(self.now, event, actions)
        self.lines += [message.text for message in messages if message.is_logged]

    def arrival(self) -> ev.RequestArrived:
        return ev.RequestArrived(RequestId(next(self._numbers)), CLIENT)

    def ask(self) -> int:
        arrival = self.arrival()
        self.tell(arrival)
        return arrival.request

    def open_stream(self) -> int:
        """Open a stream whose id is that of its request. It then waits for its client."""
        arrival = self.arrival()
        self.tell(replace(arrival, stream=str(arrival.request)))
        chunk = WorkerReply(Outcome.ANSWER, CHUNK_STATUS)
        self.tell(ev.ChunkArrived(self.holders[arrival.request], chunk))
        return arrival.request

    def answer(self, request: int) -> None:
        self.tell(ev.ReplyArrived(self.holders[request], WorkerReply(Outcome.ANSWER, 200)))

    def status(self) -> Any:
        return self.monitoring.snapshot(self.core, self.now)

    def worker(self, *keys: str) -> tuple[Any, ...]:
        return tuple(self.status()["workers"][FIRST.slot].get(key) for key in keys)

    def advice(self) -> list[str]:
        return [message.text for message in self.monitoring.advice(self.core, self.now)]


def watched_with_range():
    """Return a core whose pool has one worker and the range 0..2, and its monitoring."""
    watched = Watched(lanes=1)
    settings = {"a": PoolSettings(range=WorkerRange(0, 1))}
    watched.tell(Reconfigured(Limits(), ("a",), settings))
    watched.tell(SlotSpare("a-2", "a"))
    return watched
