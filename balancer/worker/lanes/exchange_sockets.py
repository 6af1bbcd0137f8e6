"""The sockets of an exchange (``streaming/turns.py``) in a worker with ``--concurrency``."""

from _thread import RLock

from balancer.protocol.wire.task import Task
from balancer.worker.lanes.lane import Lane
from balancer.worker.lanes.lane_server import LaneServer
from balancer.worker.streaming.flush_thread import Ticker
from balancer.worker.streaming.turns import Turns


class Flusher:
    """Sends the waiting output of all lanes from a thread, since the event loop may be blocked."""

    def __init__(self, server: LaneServer) -> None:
        self.exchanges: set[Turns] = set()
        self.ticker = Ticker(self._tick)
        self._server = server

    def _tick(self) -> bool:
        self._server.read_ahead()
        for exchange in self.exchanges.copy():
            # Never block on the lock: a request's thread holds it while it waits for a slow client.
            if exchange.lock.acquire(blocking=False):
                try:
                    if exchange.has_news:
                        exchange.advance()
                    else:
                        self.exchanges.discard(exchange)
                finally:
                    exchange.lock.release()
        return bool(self.exchanges)


class ExchangeSockets[AnyExchange: Turns]:
    """Adapts a lane to the interface that an exchange needs."""

    def __init__(self, lane: Lane, max_body_bytes: int, flusher: Flusher) -> None:
        self.max_body_bytes = max_body_bytes
        self.lock = RLock()
        self.exchange: AnyExchange | None = None
        self._lane = lane
        self._flusher = flusher

    @property
    def is_stopped(self) -> bool:
        return self._lane.is_abandoned

    @property
    def has_lost_balancer(self) -> bool:
        return self._lane.has_lost_balancer

    def receive_continuation(self, timeout_ms: int) -> Task | None:
        return self._lane.receive(timeout_ms / 1000)

    def send(self, reply: list[bytes]) -> None:
        self._lane.send(reply)

    def finish(self, reply: list[bytes] | None) -> None:
        """Forget the exchange. The lane stays open until its request calls ``Lane.finish``."""
        self.exchange = None

    def start_ticks(self) -> None:
        exchange, flusher = self.exchange, self._flusher
        if exchange is not None and exchange not in flusher.exchanges and exchange.has_news:
            flusher.exchanges.add(exchange)
            self._lane.in_loop(flusher.ticker.start)
