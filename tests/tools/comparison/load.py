"""Send requests at their times and note what became of each."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from balancer import Client
from tests.support.load import Load, Result, http_sender
from tests.support.waiting import PATIENCE_S
from tests.tools.comparison.counting import Answer
from tests.tools.comparison.schedule import RATE_PER_S, Request

THREADS = 64

Send = Callable[[Request], dict[str, Any]]
"""Returns the function's result with the name of the worker's slot. Raises an exception if there is
no result."""


def offer(requests: Sequence[Request], send: Send) -> list[Answer]:
    """Send each request when it is due, whether or not the earlier ones are answered."""
    with Load(
        lambda number: send(requests[number]),
        at_once=THREADS,
        rate_per_s=RATE_PER_S,
        count=len(requests),
    ) as load:
        load.wait()
    return [_answer(requests[result.number], result) for result in load.results]


def _answer(request: Request, result: Result) -> Answer:
    fields = {"error": repr(result.error)} if result.error else result.reply
    return Answer(request.key, result.due_at, result.ended_at, **fields)


@contextmanager
def by_own_client(address: str) -> Iterator[Send]:
    def send(request: Request) -> dict[str, Any]:
        reply = client.send(request.payload, route=request.path, key=request.key)
        if reply.status != 200:
            raise RuntimeError(f"{reply.status} {reply.reason}")
        return {**reply.body, "slot": reply.worker}

    with Client(address, timeout=PATIENCE_S) as client:
        yield send


@contextmanager
def by_http(port: int) -> Iterator[Send]:
    def send(request: Request) -> dict[str, Any]:
        headers = {"X-Key": request.key} if request.key else {}
        answer = post(f"/{request.path}", request.payload, headers)
        if answer.status != 200:
            raise RuntimeError(answer.status)
        return dict(answer.json)

    with http_sender(port) as post:
        yield send
