"""A balancer that does what a test tells it: a ROUTER in a thread that speaks the wire format."""

import heapq
import itertools
import math
import os
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from time import monotonic
from typing import Any

import zmq

from balancer.protocol.vocabulary import FailedAttempt, Outcome, Reason, RequestId, WorkerReply
from balancer.protocol.wire import client_request, encoding, worker_messages
from balancer.protocol.wire.encoding import decode_map
from balancer.router.clients import reply_encoding
from balancer.router.core.actions import Refuse
from tests.support.ports import free_port
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

HARD_LIMIT_BYTES = 32 * 1024 * 1024


@dataclass(frozen=True)
class Asked:
    payload: Any
    header: client_request.Header
    at: float


@dataclass(frozen=True)
class Later:
    after_s: float
    frame: bytes


Answer = bytes | Later | None
"""A reply's frame, at once or later, or silence."""


def answered(body: Any, tried: Sequence[FailedAttempt] = ()) -> bytes:
    reply = WorkerReply(Outcome.ANSWER, value=worker_messages.encode_value(body)[0])
    return reply_encoding.encode_answer(reply, "server1-1", 1 + len(tried), tried, None)


def failed(error: str) -> bytes:
    reply = WorkerReply(Outcome.ANSWER, status=500, error=error)
    return reply_encoding.encode_answer(reply, "server1-1", 1, (), None)


def refused(
    reason: Reason, *, retry_after_s: float | None = None, may_have_run: bool = False
) -> bytes:
    refuse = Refuse(RequestId(0), reason, retry_after_s=retry_after_s, may_have_run=may_have_run)
    return reply_encoding.encode_refusal(refuse, None)


def echo(asked: Asked) -> Answer:
    return answered(asked.payload)


def silence(asked: Asked) -> Answer:
    return None


def held(asked: Asked) -> Answer:
    """Echo when the test calls ``release``. Only the payload "quick" is answered at once."""
    return echo(asked) if asked.payload == "quick" else Later(NEVER_S, answered(asked.payload))


class FakeBalancer:
    """Listens from its construction until ``stop``; ``asked`` is all that came so far."""

    def __init__(
        self,
        answer: Callable[[Asked], Answer] = echo,
        port: int = 0,
        cluster_run_id: str | None = None,
        hello: bool = True,
        max_body: int | None = None,
    ) -> None:
        """A run id of its own unless one is given; it answers a hello or not, and counts them. It
        tells of a limit if there is one."""
        self._answers_hello = hello
        self.hellos = 0
        self.limits = {} if max_body is None else {"max_body": max_body}
        self.cluster_run_id = os.urandom(8).hex() if cluster_run_id is None else cluster_run_id
        self.asked: list[Asked] = []
        self.cancelled: list[Any] = []
        """The payloads of the requests that their client has cancelled."""
        self.withdrawn: list[Any] = []
        self._payloads: dict[tuple[bytes, ...], Any] = {}
        self.most_open = 0
        """The most answers that were to come later at one time."""
        self._answer = answer
        self._later: list[tuple[float, int, list[bytes]]] = []
        self._releases: deque[tuple[Any, ...]] = deque()
        self._linger_ms = 0
        self._order = itertools.count()
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self._router = self._context.socket(zmq.ROUTER)
        self._router.linger = 0
        self._router.maxmsgsize = HARD_LIMIT_BYTES
        self._router.rcvhwm = self._router.sndhwm = 10_000
        self.port = port or free_port()
        self.address = f"tcp://127.0.0.1:{self.port}"
        self._router.bind(self.address)
        self._wake_reader, self._wake_writer = os.pipe()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def stop(self, flush: bool = False) -> None:
        """End its connections, as if it died. With ``flush``, its answers so far still arrive."""
        if self._thread.is_alive():
            self._linger_ms = int(PATIENCE_S * 1000) if flush else 0
            os.write(self._wake_writer, b"s")
            self._thread.join(PATIENCE_S)
            os.close(self._wake_reader)
            os.close(self._wake_writer)

    def wait_for(self, count: int) -> None:
        """Until so many requests have come."""
        wait_until(lambda: len(self.asked) >= count, what=f"{count} requests")

    def release(self, *payloads: Any) -> None:
        """Send the later answers to these payloads now; without payloads all, the newest first."""
        self._releases.append(payloads)
        os.write(self._wake_writer, b"r")
        wait_until(lambda: not self._releases, what="the release")

    def _run(self) -> None:
        poller = zmq.Poller()
        poller.register(self._router, zmq.POLLIN)
        poller.register(self._wake_reader, zmq.POLLIN)
        while True:
            ready = dict(poller.poll(self._pause_ms()))
            if self._wake_reader in ready:
                if os.read(self._wake_reader, 1) == b"s":
                    break
                self._release(self._releases[0])
                self._releases.popleft()
            if self._router in ready:
                self._take(self._router.recv_multipart())
            while self._later and self._later[0][0] <= monotonic():
                self._router.send_multipart(heapq.heappop(self._later)[2])
        self._router.close(self._linger_ms)
        self._context.term()

    def _release(self, payloads: tuple[Any, ...]) -> None:
        for entry in sorted(self._later, reverse=True):
            if not payloads or self._payloads[*entry[2][:-1]] in payloads:
                self._later.remove(entry)
                self._router.send_multipart(entry[2])
        heapq.heapify(self._later)

    def _pause_ms(self) -> int | None:
        if not self._later:
            return None
        return math.ceil(max(0.0, self._later[0][0] - monotonic()) * 1000)

    def _take(self, frames: list[bytes]) -> None:
        envelope = frames[: frames.index(b"", 1) + 1]
        found = client_request.decode_request(frames[1:])
        assert not isinstance(found, client_request.Unreadable), found
        header, payload = found
        is_known = tuple(envelope) in self._payloads
        if header.hello and decode_map(frames[-2]).get("cancel"):
            self.cancelled.append(self._payloads[*envelope])
        if header.hello and decode_map(frames[-2]).get("withdraw") and is_known:
            self.withdrawn.append(self._payloads[*envelope])
        if header.hello:
            self.hellos += 1
            if self._answers_hello:
                welcome = answered({"life": self.cluster_run_id} | self.limits)
                self._router.send_multipart([*envelope, welcome])
            return
        asked = Asked(encoding.decode_payload(payload), header, monotonic())
        self._payloads[*envelope] = asked.payload
        self.asked.append(asked)
        answer = self._answer(asked)
        if isinstance(answer, Later):
            entry = (
                asked.at + answer.after_s,
                next(self._order),
                [*envelope, answer.frame],
            )
            heapq.heappush(self._later, entry)
            self.most_open = max(self.most_open, len(self._later))
        elif answer is not None:
            self._router.send_multipart([*envelope, answer])


@contextmanager
def balancing(
    answer: Callable[[Asked], Answer] = echo,
    port: int = 0,
    cluster_run_id: str | None = None,
    hello: bool = True,
    max_body: int | None = None,
) -> Iterator[FakeBalancer]:
    balancer = FakeBalancer(answer, port, cluster_run_id, hello, max_body)
    try:
        yield balancer
    finally:
        balancer.stop()
