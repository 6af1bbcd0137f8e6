"""The load of a row, and the three clients that can send it."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Any

from balancer import Client
from tests.support.load import http_sender, plain_sender


@dataclass(frozen=True, slots=True)
class Reply:
    """A reply, in the same form for every client."""

    status: int
    reason: str
    body: Any
    has_failed_over: bool


Send = Callable[[dict[str, Any]], Reply]


@contextmanager
def pyzmq(address: str, http_port: int) -> Iterator[Send]:
    """Send with plain sockets, which send nothing twice."""
    with plain_sender(address) as ask:

        def send(request: dict[str, Any]) -> Reply:
            reply = ask(request)
            return Reply(reply.status, reply.reason, reply.fields.get("body"), bool(reply.tried))

        yield send


@contextmanager
def own_client(address: str, http_port: int) -> Iterator[Send]:
    """Send with ``Client``, which sends again what a dead balancer held."""
    with Client(address) as client:

        def send(request: dict[str, Any]) -> Reply:
            reply = client.send(request)
            return Reply(reply.status, reply.reason or "", reply.body, bool(reply.tried))

        yield send


@contextmanager
def http(address: str, http_port: int) -> Iterator[Send]:
    """Send JSON to the HTTP gateway, on connections that stay open."""
    with http_sender(http_port) as post:

        def send(request: dict[str, Any]) -> Reply:
            answer = post("/work", request)
            attempts = int(answer.headers.get("x-attempts", 0))
            return Reply(answer.status, "", answer.json, attempts > 1)

        yield send


@dataclass(frozen=True, slots=True)
class Traffic:
    client: Callable[[str, int], AbstractContextManager[Send]] = pyzmq
    job_s: float = 0.02
    rate_per_s: int | None = 100
    """A request is sent when it is due, even if earlier ones are open, and its latency counts from
    that time. With None, the next request is sent when one has ended."""
    open_max: int = 256
    """The default is more than become due while a balancer is replaced."""

    def __str__(self) -> str:
        amount = f"{self.rate_per_s}/s" if self.rate_per_s else f"{self.open_max} at a time"
        return f"{self.client.__name__}, {amount} of {self.job_s * 1000:g} ms"

    broken_worker: int | None = None
    """The number of a worker in which every request crashes."""
