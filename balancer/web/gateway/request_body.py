"""Receive the body of an HTTP request within its limits: into memory for a function, and into a
temporary file for an application."""

from collections.abc import Mapping
from typing import Self

from starlette.types import Receive

from balancer.text.units import format_size_bytes
from balancer.web.access import WarningLog
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.large_bodies.temporary_files import BodyFile, TemporaryFiles

SMALL_BYTES_MAX = 64 * 1024
"""A body up to this size stays in memory, and other bodies never cause its refusal."""


def check_size(size_bytes: int, max_bytes: int) -> None:
    """Raise Refusal if a body is above its limit."""
    if size_bytes > max_bytes:
        raise Refusal(413, _too_large_text(max_bytes), "too_large")


def log_if_too_large(warnings: WarningLog, status: int, max_bytes: int) -> None:
    """Log a 413 of the gateway or of the balancer, because only the operator can apply the fix."""
    if status == 413:
        warnings.warn("a request got a 413", _too_large_text(max_bytes))


def _too_large_text(max_bytes: int) -> str:
    limit = format_size_bytes(max_bytes)
    return f"the body is above {limit}: send less, or start the cluster with --max-body"


class BodyMemory:
    """Counts the bytes that the large bodies of all open requests occupy."""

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
        self.body_max = body_max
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
        check_size(size_bytes, self.body_max)
        if size_bytes <= SMALL_BYTES_MAX:
            return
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
    """Receive the whole body. Its bytes count when they arrive. Raise Refusal above a limit."""
    check_size(int(headers.get(b"content-length", 0)), share.body_max)
    body = bytearray()
    has_more = True
    while has_more:
        message = await receive()  # if the client hangs up, this task is cancelled
        share.grow_to(len(body) + len(message["body"]))
        body += message["body"]
        has_more = message["more_body"]
    return body


async def read_upload(
    receive: Receive, headers: Mapping[bytes, bytes], max_bytes: int, files: TemporaryFiles
) -> bytearray | BodyFile:
    """Receive the whole body, a large one into a file that the caller closes. Raise Refusal if it
    is too large, and NoRoom if no file can hold it."""
    check_size(int(headers.get(b"content-length", 0)), max_bytes)
    body = bytearray()
    while True:
        message = await receive()
        body += message["body"]
        check_size(len(body), max_bytes)
        if len(body) > SMALL_BYTES_MAX:
            break
        if not message["more_body"]:
            return body
    file = BodyFile(files)
    try:
        await file.append(memoryview(body))
        del body
        while message["more_body"]:
            message = await receive()
            check_size(file.size_bytes + len(message["body"]), max_bytes)
            await file.append(message.pop("body"))
    except BaseException:
        file.close()
        raise
    return file
