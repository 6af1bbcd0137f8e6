"""Send what a generator yields: the exchange of a function's stream.

A *step* is the generator's work up to its next ``yield``. If the client reads bundles
(``protocol/wire/bundles.py``), the generator runs ahead of it, and the chunks that are unsent
travel in one message. For any other client, each step waits for the client's request. Only those
requests tell which kind the client is, so the second step always waits.
"""

from collections import deque
from collections.abc import Callable
from time import monotonic

from balancer.protocol.wire import bundles
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_messages import CHUNK_HEADER, END_REPLY
from balancer.worker.calls.streams import Steps
from balancer.worker.lifetime.handler_forks import exit_if_forked
from balancer.worker.sockets.inbox import POLL_TIMEOUT_MS
from balancer.worker.streaming.flush_thread import TICK_S
from balancer.worker.streaming.turns import Sockets, Turn, Turns, TurnSignal
from balancer.worker.unwinding import exit_if_unwinding

AHEAD_CHUNKS_MAX = 1000
AHEAD_BYTES_MAX = 256 * 1024
"""A generator waits while this many chunks or bytes are unsent."""


class ChunkExchange(Turns):
    """The stream of one generator. It leaves the last reply to its caller, who must first close the
    generator and clean up after the request."""

    def __init__(self, lane: Sockets, task: Task) -> None:
        super().__init__(lane, task, monotonic())
        self.last_reply: list[bytes] | None = None
        """The reply to send once the exchange is over. None if nobody waits for one."""
        self._ending = END_REPLY
        self._unsent = deque[bytes]()
        self._unsent_bytes = 0
        self._answer_awaited_until = 0.0

    @property
    def is_stream(self) -> bool:
        return True

    @property
    def is_full(self) -> bool:
        if not self.task.bundle_bytes:
            return self._turn is Turn.BALANCER
        return len(self._unsent) >= AHEAD_CHUNKS_MAX or self._unsent_bytes >= AHEAD_BYTES_MAX

    @property
    def has_news(self) -> bool:
        return bool(self._unsent)

    def write(self, chunk: bytes, step_began_at: float) -> bool:
        """Add a chunk, and send what can be sent. Return True if the sockets were used."""
        if self.client_has_left:
            return False
        self._unsent.append(chunk)
        self._unsent_bytes += len(chunk)
        now = monotonic()
        is_due = self._advance_if_due(now)
        if self._unsent:
            self._lane.start_ticks()
        elif (took_s := now - step_began_at) > TICK_S:
            # If the client has left during this step, only the answer to its chunk says so. Give
            # that answer time to arrive, because the next step may be as slow as this one.
            self._answer_awaited_until = now + took_s
        return is_due

    def pause_s(self) -> float:
        """Return how long to wait for the balancer before asking again, or 0 if the next step may
        begin."""
        if self._turn is not Turn.BALANCER:
            self._answer_awaited_until = 0.0
            return 0.0
        if self.is_full:
            return POLL_TIMEOUT_MS / 1000
        return max(0.0, self._answer_awaited_until - monotonic())

    def end_with(self, reply: list[bytes]) -> None:
        """Note that the generator has ended. ``reply`` follows its unsent chunks."""
        self._ending = reply
        self.end()

    def drop_unsent(self) -> None:
        self._unsent.clear()
        self._unsent_bytes = 0

    def _note_client_left(self) -> None:
        super()._note_client_left()
        self.drop_unsent()

    def _finish(self, signal: TurnSignal, reply: list[bytes] | None) -> None:
        self.last_reply = reply
        super()._finish(signal, None)

    def _last_reply(self) -> list[bytes] | None:
        if not self.is_ended or self._unsent:
            return None
        return END_REPLY if self.client_has_left else self._ending

    def _next_chunk(self) -> list[bytes] | None:
        if not self._unsent:
            return None
        chunks = bundles.take(self._unsent, min(self.task.bundle_bytes, AHEAD_BYTES_MAX))
        self._unsent_bytes -= sum(map(len, chunks))
        return [CHUNK_HEADER, bundles.encode(chunks)]


def send_chunks(
    exchange: ChunkExchange, reply: list[bytes], steps: Steps, before_step: Callable[[], object]
) -> None:
    """Send a generator's first chunk, and run the generator in this thread until the exchange is
    over. ``reply`` holds that chunk, and is emptied, because the chunk may be large."""
    has_more, began_at = True, monotonic()
    while has_more:
        with exchange.lock:
            exchange.write(reply.pop(), began_at)
            while pause_s := exchange.pause_s():
                exchange.advance(min(POLL_TIMEOUT_MS, 1 + int(pause_s * 1000)))
        before_step()
        began_at = monotonic()
        if exchange.client_has_left:
            steps.close()
            reply, has_more = END_REPLY, False
        else:
            reply, has_more = steps.next_reply(exchange.task)
        exit_if_forked()
        exit_if_unwinding()
    with exchange.lock:
        exchange.end_with(reply)
        while not exchange.is_over:
            exchange.advance(POLL_TIMEOUT_MS)
