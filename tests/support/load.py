"""Load on a cluster, and what became of each request."""

import http.client
import json
import math
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import dataclass
from typing import Any

from tests.support.clients import Reply, asker
from tests.support.http import Answer
from tests.support.waiting import PATIENCE_S, wait_until


@dataclass(frozen=True, slots=True)
class Result:
    """What became of one request. The times are those of ``time.monotonic()``."""

    number: int
    due_at: float
    ended_at: float
    reply: Any = None
    error: Exception | None = None
    """What was raised instead of a reply."""

    @property
    def ending(self) -> str:
        """For example ``200``, ``503 no_workers`` or ``ConnectionResetError()``."""
        if self.error is not None:
            return repr(self.error)
        return f"{self.reply.status} {getattr(self.reply, 'reason', '') or ''}".strip()


class Load:
    """Calls ``send`` with 0, 1, 2... in threads for the length of a block, at most ``count`` times.

    ``send`` waits for the reply and returns it: any object with a ``status``. At most ``at_once``
    requests are open. With ``rate_per_s``, they are due at fixed times in groups of ``burst``, and
    a latency counts from that time. The end of the block waits for the open requests.

        with Client(address) as client, Load(lambda _: client.send(0.02)) as load:
            ...
            load.wait_for_more(8)
        assert load.endings == {"200": load.sent}
    """

    def __init__(
        self,
        send: Callable[[int], Any],
        *,
        at_once: int = 4,
        rate_per_s: float | None = None,
        burst: int = 1,
        count: float = math.inf,
    ) -> None:
        self.sent = 0
        self.results: list[Result] = []
        """In the order of their ends."""
        self._send, self._rate_per_s, self._burst, self._count = send, rate_per_s, burst, count
        self._turn = threading.Lock()
        self._must_stop = threading.Event()
        self._threads = [threading.Thread(target=self._run, daemon=True) for _ in range(at_once)]

    def __enter__(self) -> Load:
        with self._turn:
            for thread in self._threads:
                thread.start()
            self.started_at = time.monotonic()
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        self._must_stop.set()
        self.wait()
        assert kind or self.sent, "no request was sent"

    def wait(self) -> None:
        """Wait until all ``count`` requests have ended."""
        for thread in self._threads:
            thread.join()

    def wait_for_more(self, number: int) -> None:
        """Wait until so many more requests have ended."""
        goal = len(self.results) + number
        wait_until(lambda: len(self.results) >= goal, what=f"{number} more replies")

    def wait_for_open(self) -> None:
        """Wait until the requests that are open now have ended."""
        sent = self.sent
        wait_until(
            lambda: sum(result.number < sent for result in self.results) == sent,
            what="the end of the open requests",
        )

    @property
    def replies(self) -> list[Any]:
        return [result.reply for result in self.results if result.error is None]

    @property
    def endings(self) -> Counter[str]:
        return Counter(result.ending for result in self.results)

    def percentile_s(self, share: float) -> float:
        ordered = sorted(result.ended_at - result.due_at for result in self.results)
        return ordered[min(len(ordered) - 1, int(share * len(ordered)))]

    def __str__(self) -> str:
        endings = ", ".join(f"{count} x {name}" for name, count in self.endings.items())
        shares = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99.9": 0.999, "max": 1.0}
        times = (f"{name} {self.percentile_s(at) * 1000:.1f} ms" for name, at in shares.items())
        return f"{self.sent} requests: {endings}\nlatency: {', '.join(times)}"

    def _run(self) -> None:
        while due := self._wait_for_next():
            reply, error = None, None
            try:
                reply = self._send(due[0])
            except Exception as raised:
                error = raised
            self.results.append(Result(*due, time.monotonic(), reply, error))

    def _wait_for_next(self) -> tuple[int, float] | None:
        """Return the number of the next request and its time, or None at the end."""
        with self._turn:
            number, due_at = self.sent, time.monotonic()
            if self._rate_per_s:
                due_at = self.started_at + (number - number % self._burst) / self._rate_per_s
            if number >= self._count or self._must_stop.wait(due_at - time.monotonic()):
                return None
            self.sent += 1
            return number, due_at


@contextmanager
def plain_sender(address: str) -> Iterator[Callable[..., Reply]]:
    """Yield ``ask(payload, **header)`` for threads. It uses pyzmq alone and sends nothing twice."""

    @contextmanager
    def connect() -> Iterator[Any]:
        with asker(address) as client:
            yield client
            client.receive(0)  # fails on a second reply to the last request

    with _pool(connect) as borrow:

        def ask(payload: Any, **header: Any) -> Reply:
            with borrow() as client:
                reply: Reply = client.ask(payload, **header)
                return reply

        yield ask


@contextmanager
def http_sender(port: int) -> Iterator[Callable[..., Answer]]:
    """Yield ``post(path, value, headers)`` for threads. It sends JSON and keeps its connections."""

    def connect() -> closing[http.client.HTTPConnection]:
        return closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S))

    with _pool(connect) as borrow:

        def post(path: str, value: Any, headers: Mapping[str, str] | None = None) -> Answer:
            with borrow() as connection:
                all_headers = {"Content-Type": "application/json", **(headers or {})}
                connection.request("POST", path, json.dumps(value).encode(), all_headers)
                response = connection.getresponse()
                head = {name.lower(): text for name, text in response.getheaders()}
                return Answer(response.status, head, response.read())

        yield post


@contextmanager
def _pool[T](
    connect: Callable[[], AbstractContextManager[T]],
) -> Iterator[Callable[[], AbstractContextManager[T]]]:
    """Yield a function that lends an idle connection or a new one. A failed one is not reused."""
    idle: list[T] = []

    @contextmanager
    def borrow() -> Iterator[T]:
        try:
            connection = idle.pop()
        except IndexError:
            connection = opened.enter_context(connect())
        yield connection
        idle.append(connection)

    with ExitStack() as opened:
        yield borrow
