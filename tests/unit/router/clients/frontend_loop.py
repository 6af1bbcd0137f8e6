"""A frontend on a loop of its own, which a test turns by hand."""

import select
import time
from collections.abc import Callable
from typing import Any

import msgpack
import zmq

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Outcome, WorkerId, WorkerReply
from balancer.router.clients.frontend import Frontend
from balancer.router.core.actions import Answer
from balancer.router.core.events import Event, RequestArrived
from balancer.router.selector import PrioritySelector
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.router.arrivals import one_by_one

LIMITS = Limits(max_body_bytes=100_000)
Connect = Callable[[], zmq.Socket[bytes]]


class Loop:
    """A frontend, and what it needs around it."""

    def __init__(self, limits: Limits = LIMITS, connections_max: int = 1000) -> None:
        self._selector = PrioritySelector()
        self._later: list[tuple[float, Callable[[], None]]] = []
        self._skipped_s = 0.0
        self.full_at: list[int] = []
        """The limit of connections, for each line in the log that it was reached."""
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

    def turn(self) -> list[Event]:
        """See once to what has come, and to what is due."""
        for key, _ in self._selector.select(
            0 if self.frontend.router.look_for_messages() else 0.01
        ):
            key.data()
        events = self.frontend.read() if self.frontend.router.is_readable else []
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
        while self.frontend.router.look_for_messages() or self._selector.select(0):
            assert self.turn() == []

    def wait_for_signal(self, *, urgent_only: bool = False) -> None:
        """Wait until a message has come, or with ``urgent_only`` an event of a connection."""
        selector = self._selector._high_priority if urgent_only else self._selector
        assert select.select([*selector.get_map()], [], [], PATIENCE_S)[0]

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

    def answer(self, request: RequestArrived, value: Any) -> None:
        self.frontend.answer(answer_to(request, value))
        self.frontend.flush()

    def close(self) -> None:
        if not self.frontend.router.context.closed:
            self.frontend.close()
            self._selector.close()


def body_from(client: zmq.Socket[bytes]) -> Any:
    return msgpack.unpackb(client.recv_multipart()[-1])["body"]


def answer_to(request: RequestArrived, value: Any) -> Answer:
    reply = WorkerReply(Outcome.ANSWER, value=msgpack.packb(value))
    return Answer(request.request, WorkerId("w-1", 1), reply, 1, (), time.monotonic())
