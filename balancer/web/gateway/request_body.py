"""Receive the body of an HTTP request. Its limits hold before it is in memory."""

from collections.abc import Mapping
from typing import Self

from starlette.types import Receive

from balancer.text.units import format_size_bytes
from balancer.web.gateway.http_response import Refusal


class BodyMemory:
    """Counts the bytes that the bodies of all open requests occupy."""

    def __init__(self) -> None:
        self.used_bytes = 0

    def share(self, *, body_max: int, total_max: int) -> "BodyShare":
        """Return a context manager that reserves memory for one request's body."""
        return BodyShare(self, body_max, total_max)


class BodyShare:
    """The memory that is reserved for one request's body."""

    def __init__(self, memory: BodyMemory, body_max: int, total_max: int) -> None:
        self.size_bytes = 0
        self._memory = memory
        self._body_max = body_max
        self._total_max = total_max

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def release(self) -> None:
        """Give the memory back."""
        self._memory.used_bytes -= self.size_bytes
        self.size_bytes = 0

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


async def read_body(
    receive: Receive, headers: Mapping[bytes, bytes], share: BodyShare
) -> bytearray:
    """Receive the whole body. Raise Refusal if it is too large."""
    share.grow_to(int(headers.get(b"content-length", 0)))
    body = bytearray()
    has_more = True
    while has_more:
        message = await receive()  # if the client hangs up, this task is cancelled
        if len(body) + len(message["body"]) > share.size_bytes:  # it has no Content-Length
            share.grow_to(len(body) + len(message["body"]))
        body += message["body"]
        has_more = message["more_body"]
    return body
