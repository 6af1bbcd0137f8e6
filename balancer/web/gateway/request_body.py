"""Receive the body of an HTTP request. Its limits hold before it is in memory."""

import asyncio
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from typing import TypeVar

from starlette.requests import ClientDisconnect, Request
from starlette.types import Receive

from balancer.text.units import format_size_bytes
from balancer.web.gateway.http_response import Refusal


class BodyMemory:
    """Counts the bytes that the bodies of all open requests occupy."""

    def __init__(self) -> None:
        self.used_bytes = 0

    @contextmanager
    def share(self, *, body_max: int, total_max: int) -> Iterator["BodyShare"]:
        """Reserve memory for one request's body during the block."""
        share = BodyShare(self, body_max, total_max)
        try:
            yield share
        finally:
            self.used_bytes -= share.size_bytes


class BodyShare:
    """The memory that is reserved for one request's body."""

    def __init__(self, memory: BodyMemory, body_max: int, total_max: int) -> None:
        self.size_bytes = 0
        self._memory = memory
        self._body_max = body_max
        self._total_max = total_max

    def grow_to(self, size_bytes: int) -> None:
        """Reserve at least so many bytes for the request's body. Raise Refusal above a limit."""
        if size_bytes > self._body_max:
            limit = format_size_bytes(self._body_max)
            error = f"the body is above {limit}: send less, or start the cluster with --max-body"
            raise Refusal(413, error, "too_large")
        more_bytes = max(0, size_bytes - self.size_bytes)
        others_bytes = self._memory.used_bytes - self.size_bytes
        if others_bytes and self._memory.used_bytes + more_bytes > self._total_max:
            limit = format_size_bytes(self._total_max)
            error = f"open requests fill {limit}: try again, or raise --queue-limit-bytes"
            raise Refusal(503, error, "queue_full", headers={"Retry-After": "1"})
        self._memory.used_bytes += more_bytes
        self.size_bytes += more_bytes


async def read_body(request: Request, share: BodyShare) -> bytearray:
    """Receive the whole body. Raise Refusal if it is too large."""
    share.grow_to(int(request.headers.get("content-length", 0)))
    body = bytearray()
    has_more = True
    while has_more:
        message = await request.receive()
        if message["type"] == "http.disconnect":
            raise ClientDisconnect
        share.grow_to(len(body) + len(message["body"]))  # one in chunks has no Content-Length
        body += message["body"]
        has_more = message["more_body"]
    return body


T = TypeVar("T")


async def while_connected(receive: Receive, work: Awaitable[T]) -> T:
    """Return the result of ``work``. If the client hangs up, cancel it and raise ClientDisconnect.

    The body of the request must have been read, so that the next message is the disconnect.
    """
    # A task for the work and another one that waits for both would cost more.
    task = asyncio.current_task()
    assert task is not None
    is_working = True

    def cancel_work(_: object) -> None:
        if is_working:
            task.cancel()

    hang_up = asyncio.ensure_future(receive())
    hang_up.add_done_callback(cancel_work)
    try:
        return await work
    except asyncio.CancelledError:
        if hang_up.done() and task.uncancel() == 0:
            raise ClientDisconnect from None
        raise
    finally:
        is_working = False
        hang_up.cancel()
