"""The sockets of an exchange in a worker without ``--concurrency``."""

from _thread import RLock
from collections.abc import Callable, Sequence

from balancer.protocol.wire import worker_messages
from balancer.protocol.wire.encoding import Blob
from balancer.protocol.wire.task import Task
from balancer.worker.current_request import current_request
from balancer.worker.lifetime.handler_forks import exit_if_forked
from balancer.worker.lifetime.stop_signal import StopSignal
from balancer.worker.sockets.inbox import Inbox
from balancer.worker.streaming.flush_thread import Ticker
from balancer.worker.streaming.turns import Turns
lazy from balancer.worker.sockets.keyed_inbox import KeyedInbox


class InboxSockets[AnyExchange: Turns]:
    """Lets one exchange at a time use the worker's inbox, from the main thread and the ticker."""

    def __init__(
        self,
        inbox: Inbox | KeyedInbox,
        stop: StopSignal,
        max_body_bytes: int,
        on_tick: Callable[[], object] = lambda: None,
    ) -> None:
        self.max_body_bytes = max_body_bytes
        self.lock = RLock()
        """Held by the thread that uses the sockets or changes the exchange."""
        self.start_ticks = Ticker(self._tick).start
        self.exchange: AnyExchange | None = None
        self._inbox = inbox
        self._stop = stop
        self._on_tick = on_tick
        self._other_message: Sequence[Blob] | None = None

    @property
    def is_stopped(self) -> bool:
        return self._stop.is_given

    @property
    def has_lost_balancer(self) -> bool:
        """True if a message has arrived that is not about the open exchange. A balancer sends
        nothing else while its request is open, so the message is taken to come from a new balancer.
        The old balancer then counts as gone, and the rest of the response is dropped."""
        return self._other_message is not None

    def receive(self, timeout_ms: int | None = None) -> Sequence[Blob] | None:
        """Return the next message while no exchange is open, as ``Inbox.receive`` does. That may be
        the message that has ended the previous exchange."""
        frames = self._other_message or self._inbox.receive(timeout_ms)
        self._other_message = None
        return frames

    def receive_continuation(self, timeout_ms: int) -> Task | None:
        """Return the balancer's next message about the open exchange, or None if none has come."""
        frames = self._inbox.receive(timeout_ms)
        if frames is None or not worker_messages.continues_stream(frames):
            self._other_message = frames
            return None
        return worker_messages.decode_task(frames)

    def send(self, reply: list[bytes]) -> None:
        exit_if_forked()
        if not current_request.is_unwinding:
            self._inbox.send(reply)

    def finish(self, reply: list[bytes] | None) -> None:
        self.exchange = None
        if reply is not None:
            self.send(reply)

    def _tick(self) -> bool:
        if self.exchange is None:
            return False
        with self.lock:
            exchange = self.exchange
            if exchange is None or not exchange.has_news:
                return False
            exchange.advance()
            self._on_tick()
            return True
