"""Send events and actions to the balancer's monitoring, and read what it logs and counts."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from balancer.config.cluster import Config
from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import (
    ClientId,
    FailedAttempt,
    Outcome,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.router.clients.failed_requests import FailedRequests
from balancer.router.core import events as ev
from balancer.router.core.actions import (
    Action,
    Answer,
    AttemptFailed,
    Forget,
    Forward,
    ForwardBatch,
    Refuse,
    ReplyDropped,
)
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import Event
from balancer.router.reports.log_messages import LogMessage
from balancer.router.reports.monitoring import Monitoring

NOW = 1_000.0
A, B = WorkerId("a-1", 1), WorkerId("b-1", 1)
R, OTHER = RequestId(7), RequestId(8)


class DatingObserver:
    """Is told of actions without a date, and gives them those that the core would have given."""

    def __init__(self, request_name: Callable[[int], str], *, has_access_log: bool = False) -> None:
        self._monitoring = monitoring = Monitoring(request_name, FailedRequests({}, str))
        monitoring.configure(Config(access_log=has_access_log))
        self.last_lines, self.names = monitoring.log.last_lines, monitoring.names
        self.snapshot, self.trace = monitoring.snapshot, monitoring.trace
        self._arrived_at: dict[int, float] = {}
        self._started_at: dict[WorkerId, float] = {}

    def record(
        self, now: float, event: Event | None, actions: Sequence[Action]
    ) -> list[LogMessage]:
        if isinstance(event, ev.RequestArrived | ev.RequestUnreadable):
            self._arrived_at[event.request] = now
        return self._monitoring.record(now, event, [self._dated(action, now) for action in actions])

    def watch(self) -> None:
        self._monitoring.log.is_watched = True

    def _dated(self, action: Action, now: float) -> Action:
        match action:
            case Forward() | ForwardBatch():
                self._started_at[action.worker] = now
            case Answer(arrived_at=0.0):
                arrived_at = self._arrived_at[action.request]
                started_at = self._started_at.get(action.worker, arrived_at)
                return replace(action, arrived_at=arrived_at, started_at=started_at)
            case Refuse(arrived_at=0.0) | Forget(arrived_at=0.0) | AttemptFailed(arrived_at=0.0):
                return replace(action, arrived_at=self._arrived_at[action.request])
            case ReplyDropped(started_at=0.0):
                return replace(action, started_at=self._started_at[action.worker])
        return action


class Story:
    """An monitoring that is told what happens, and its lines."""

    def __init__(self) -> None:
        self.monitoring = DatingObserver(lambda number: f"boot-{number}")

    def at(self, now: float, event: Event | None, *actions: Action) -> list[LogMessage]:
        return self.monitoring.record(now, event, actions)

    def lines(self, now: float, event: Event | None, *actions: Action) -> list[str]:
        return [f"{line.level}: {line.text}" for line in self.at(now, event, *actions)]

    def totals(self) -> dict[str, object]:
        dispatcher = Dispatcher(Limits(), ["a", "b"])
        totals: dict[str, object] = self.monitoring.snapshot(dispatcher, NOW)["totals"]
        return totals


def arrived(request: RequestId = R) -> ev.RequestArrived:
    return ev.RequestArrived(request, ClientId(b"client"))


def forward(worker: WorkerId, attempt: int, request: RequestId = R) -> Forward:
    return Forward(worker, request, attempt, 1.0, NOW)


def answer(worker: WorkerId, attempts: int, *tried: FailedAttempt, status: int = 200) -> Answer:
    error = "ValueError: no good" if status != 200 else ""
    reply = WorkerReply(Outcome.ANSWER, status, error=error)
    return Answer(R, worker, reply, attempts, tried, attempt=attempts)


def stories(
    story: Story, now: float, dispatcher: Dispatcher | None = None, **question: object
) -> list[dict[str, Any]]:
    asked = {"last": 20, "troubled": False, **question}
    nobody = Dispatcher(Limits(), [])
    return story.monitoring.trace(dispatcher or nobody, asked, now, 1_700_000_000.0 + now)
