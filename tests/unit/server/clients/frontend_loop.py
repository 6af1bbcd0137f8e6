"""A frontend on a loop of its own, which a test turns by hand."""

import time
from collections.abc import Callable
from typing import Any

import msgpack
import zmq

from balancer.core.actions import Answer
from balancer.core.default_limits import Limits
from balancer.core.events import Event, RequestArrived
from balancer.core.vocabulary import Outcome, WorkerId, WorkerReply
from balancer.net.listener import Acceptor
from balancer.server.clients.frontend import Frontend
from balancer.server.selector import PrioritySelector
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.server.arrivals import one_by_one

LIMITS = Limits(max_body_bytes=100_000)
Connect = Callable[[], zmq.Socket[bytes]]


class Loop:
    """A frontend, and what it needs around it."""

    def __init__(self, limits: Limits = LIMITS, connections_max: int = 1000) -> None:
        self._selector = PrioritySelector()
        self._later: list[tuple[float, Callable[[], None]]] = []
        self._skipped_s = 0.0
        self.full_at: list[int] = []
        """How many clients there were when another had to wait."""
        self.refusals: list[str] = []
        self.frontend = Frontend(
            limits,
            self._selector,
            self._after,
            "cafe",
            connections_max=connections_max,
            on_full=self.full_at.append,
            log_refusal=self.refusals.append,
        )

    def now(self) -> float:
        return time.monotonic() + self._skipped_s

    def skip(self, duration_s: float) -> None:
        """Move the clock of the timers forward."""
        self._skipped_s += duration_s

    def _after(self, delay_s: float, what: Callable[[], None]) -> None:
        self._later.append((self.now() + delay_s, what))

    @property
    def has_timers(self) -> bool:
        """Whether any is set, apart from the listener's, which checks its path for ever."""
        owners = [getattr(what, "__self__", None) for _, what in self._later]
        return not all(isinstance(owner, Acceptor) for owner in owners)

    def turn(self) -> list[Event]:
        """See once to what has come, and to what is due."""
        for key, _ in self._selector.select(0 if self.frontend.connections.readable else 0.01):
            key.data()
        events = self.frontend.read()
        now = self.now()
        due = [what for when, what in self._later if when <= now]
        self._later = [(when, what) for when, what in self._later if when > now]
        for what in due:
            what()
        return list(one_by_one(events))

    def quiet_turn(self) -> None:
        assert self.turn() == []

    def assert_idle(self) -> None:
        """Fail if there is an event, or if the loop spins. A slow machine makes fewer turns."""
        turns, end = 0, time.monotonic() + 0.05
        while time.monotonic() < end:
            self.quiet_turn()
            turns += 1
        assert turns < 30, "something wakes the loop again and again"

    def settle(self) -> None:
        """See to all that has come, of which nothing is an event."""
        while self.frontend.connections.readable or self._selector.select(0):
            assert self.turn() == []

    def settle_next(self) -> None:
        """Wait for something to come, of which nothing is an event: the end of a connection."""
        assert self._selector.select(PATIENCE_S)
        self.settle()

    def read(self, number: int = 1) -> list[Event]:
        """Wait for so many events."""
        events: list[Event] = []
        wait_until(
            lambda: len(events) >= number,
            what=f"{number} events",
            step=lambda: events.extend(self.turn()),
        )
        return events

    def arrival(self) -> RequestArrived:
        (event,) = self.read()
        assert isinstance(event, RequestArrived)
        return event

    def close(self) -> None:
        self.frontend.close()
        self._selector.close()


def answer_to(request: RequestArrived, value: Any) -> Answer:
    reply = WorkerReply(Outcome.ANSWER, value=msgpack.packb(value))
    return Answer(request.request, WorkerId("w-1", 1), reply, 1, (), time.monotonic())
