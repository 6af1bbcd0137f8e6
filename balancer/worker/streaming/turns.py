"""The messages between worker and balancer about one request whose result may be a stream.

Subclasses of ``Turns`` buffer the parts of such an exchange, and make its messages.

**Worker and balancer take turns** (``Turn``). The worker has the first turn. It gives the turn to
the balancer by sending a chunk, or a *question*, which asks whether the client still waits. The
balancer gives it back when the client has room for more, or has left. The worker's last reply ends
the exchange. If the worker stops or loses its balancer while it waits for an answer, the exchange
ends without a last reply. ::

    WORKER --SENT--> BALANCER --ANSWERED--> WORKER
    WORKER --FINISHED--> OVER <--ABANDONED-- BALANCER

**What is produced during the balancer's turn travels together.** The thread of the user code sends
as it produces. If that thread is busy while parts wait, they are sent by the *ticker*, a background
thread that runs every TICK_S. So no part waits more than about 20 ms for a later one, unless native
code holds the GIL. The user code has to wait while the buffer is full.
"""

from _thread import RLock
from abc import ABC, abstractmethod
from enum import StrEnum
from time import monotonic
from typing import Protocol

from balancer.protocol.wire import worker_messages
from balancer.protocol.wire.task import Task

RECEIVE_INTERVAL_S = 0.001
"""While the worker waits for the balancer's answer to a chunk, user code may produce many small
parts. The sockets are checked for that answer at most this often, unless the buffer is full."""
STOP_WAIT_S = 1.0
"""How long a stopping worker waits for the balancer's answer after it has asked whether the client
still waits."""


class Turn(StrEnum):
    """Who sends the next message."""

    WORKER = "worker"
    BALANCER = "balancer"
    OVER = "over"
    """The exchange has ended: the last reply has been sent, or no balancer is left to get it."""


class TurnSignal(StrEnum):
    SENT = "sent"
    ANSWERED = "answered"
    FINISHED = "finished"
    ABANDONED = "abandoned"


TURN_TRANSITIONS: dict[Turn, dict[TurnSignal, Turn]] = {
    Turn.WORKER: {TurnSignal.SENT: Turn.BALANCER, TurnSignal.FINISHED: Turn.OVER},
    Turn.BALANCER: {TurnSignal.ANSWERED: Turn.WORKER, TurnSignal.ABANDONED: Turn.OVER},
}


class Sockets(Protocol):
    """What an exchange needs in order to talk to the balancer. Each kind of lane provides it."""

    max_body_bytes: int
    lock: RLock

    @property
    def is_stopped(self) -> bool: ...
    @property
    def has_lost_balancer(self) -> bool: ...
    def receive_continuation(self, timeout_ms: int) -> Task | None: ...
    def send(self, reply: list[bytes]) -> None: ...
    def finish(self, reply: list[bytes] | None) -> None: ...
    def start_ticks(self) -> None:
        """Make the ticker call ``advance`` every TICK_S, for as long as ``has_news`` is true."""


class Turns(ABC):
    """One exchange, from the request's arrival until the worker's last reply to it.

    The ticker runs in another thread, so hold ``lock`` when you call a method that changes the
    exchange.
    """

    _next_receive_at = 0.0

    def __init__(self, lane: Sockets, task: Task, now: float) -> None:
        self.lock = lane.lock
        self.task = task
        self.client_has_left = False
        self.is_ended = False
        """True once the user code has finished with this request, so that the last reply may be
        sent. Its background work may still go on."""
        self._lane = lane
        self._turn = Turn.WORKER
        self.turn_changed_at = self._began_at = now

    @property
    @abstractmethod
    def is_stream(self) -> bool: ...

    @property
    @abstractmethod
    def is_full(self) -> bool:
        """True while the user code must wait."""

    @property
    @abstractmethod
    def has_news(self) -> bool:
        """True if the ticker has something to send."""

    @abstractmethod
    def _last_reply(self) -> list[bytes] | None:
        """Return the reply that ends the exchange, or None if it is too early for that."""

    @abstractmethod
    def _next_chunk(self) -> list[bytes] | None:
        """Take parts from the buffer and return their message, or None if none is to be sent."""

    @property
    def is_over(self) -> bool:
        return self._turn is Turn.OVER

    @property
    def awaits_balancer(self) -> bool:
        return self._turn is Turn.BALANCER

    def end(self) -> None:
        """Note that the user code has finished with this request, and send what can be sent."""
        self.is_ended = True
        self.advance()
        if self._turn is not Turn.OVER:
            self._lane.start_ticks()

    def advance(self, timeout_ms: int = 0) -> None:
        """Exchange messages with the balancer until the worker has nothing to send, or the balancer
        has not answered yet. Only the first receive waits, for at most ``timeout_ms``."""
        while self._turn is Turn.WORKER or (
            self._turn is Turn.BALANCER and self._receive(timeout_ms)
        ):
            if (last := self._last_reply()) is not None:
                self._finish(TurnSignal.FINISHED, last)
                return
            if (chunk := self._next_chunk()) is None:
                return
            self._send(chunk)
            timeout_ms = 0

    def _advance_if_due(self, now: float) -> bool:
        """Advance after a new part, unless that was tried just before. Return True if it did."""
        if self._turn is Turn.BALANCER and now < self._next_receive_at and not self.is_full:
            return False
        self._next_receive_at = now + RECEIVE_INTERVAL_S
        self.advance()
        return True

    def _send(self, reply: list[bytes]) -> None:
        self._turn = TURN_TRANSITIONS[self._turn][TurnSignal.SENT]
        self.turn_changed_at = monotonic()
        self._lane.send(reply)

    def _finish(self, signal: TurnSignal, reply: list[bytes] | None) -> None:
        self._turn = TURN_TRANSITIONS[self._turn][signal]
        self._lane.finish(reply)

    def _receive(self, timeout_ms: int) -> bool:
        """Wait for the balancer's next message. Return True if it has come, which gives the worker
        the turn. If none will come, because the balancer is lost or the worker stops, end the
        exchange."""
        task = self._lane.receive_continuation(timeout_ms)
        now = monotonic()
        if task is None:
            has_waited = self.is_stream or now > self.turn_changed_at + STOP_WAIT_S
            if self._lane.has_lost_balancer or (self._lane.is_stopped and has_waited):
                self._note_client_left()
                self._finish(TurnSignal.ABANDONED, None)
            return False
        self._turn, self.turn_changed_at = TURN_TRANSITIONS[self._turn][TurnSignal.ANSWERED], now
        if task.stream == worker_messages.CLOSE:
            self._note_client_left()
        elif task.stream == worker_messages.NEXT:
            self.task = self.task._replace(
                remaining_s=task.remaining_s, bundle_bytes=task.bundle_bytes
            )
            self._began_at = now
        return True

    def _note_client_left(self) -> None:
        self.client_has_left = True
