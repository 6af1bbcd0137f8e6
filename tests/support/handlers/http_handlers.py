"""Handlers for the tests of the HTTP gateway."""

import math
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from balancer import current, task

LARGE_BYTES = 1024 * 1024


def echo_later(request: Any) -> Any:
    """Return the request after a few milliseconds, so that a worker can be killed meanwhile."""
    time.sleep(0.004)
    return request


@task
def named(request: Any) -> str:
    return "named"


class Api:
    """A method for each thing that a response can show."""

    @task
    def echo(self, request: Any) -> Any:
        """Return the <request>."""
        return request

    @task
    def repeat(self, text: str, times: int, gap: str = "") -> str:
        return gap.join([text] * times)

    @task
    def type_of(self, request: bytes | None) -> str:
        return type(request).__name__

    @task
    def caller(self, request: None) -> list[str | None]:
        return [current().id, current().caller_id]

    @task
    def picture(self, request: str) -> bytes:
        return request.encode()

    @task
    def thumbnails(self, request: list[str]) -> dict[str, Any]:
        return {name: name.encode() for name in request}

    @task
    def chunks(self, request: int) -> Iterator[int]:
        yield from range(request)

    @task
    def nothing(self, request: float) -> float:
        return math.nan

    @task
    def fail(self, request: str) -> None:
        raise ValueError(request)

    @task
    def crash_once(self, request: Any) -> int:
        if current().attempt == 1:
            os.kill(os.getpid(), signal.SIGKILL)
        return current().attempt

    @task
    def crash(self, request: Any) -> None:
        os.kill(os.getpid(), signal.SIGKILL)

    @task
    def sleep(self, request: float) -> float:
        time.sleep(request)
        return request

    @task
    def hold(self, request: str) -> str:
        """Write to the file, and return its path once there is a file ``release`` beside it."""
        with Path(request).open("a") as file:
            file.write("x")
        while not Path(request).with_name("release").exists():
            time.sleep(0.01)
        return request

    @task
    def write_down(self, request: list[str]) -> None:
        path, text = request
        with Path(path).open("a") as file:
            file.write(text)


class Streams:
    """Results in chunks."""

    def rows(self, request: int) -> Iterator[dict[str, int]]:
        """Return so many rows."""
        for number in range(request):
            yield {"row": number}

    def two(self, request: str) -> Iterator[int]:
        """Give the second chunk only when this file exists."""
        yield 1
        while not Path(request).exists():
            time.sleep(0.01)
        yield 2

    def values(self, request: str) -> Iterator[Any]:
        """Return what JSON lacks, or what looks like the end of a line."""
        values = {"bytes": [b"GIF89a", "\n\u2028"], "nan": [math.nan], "late nan": [1, math.nan]}
        yield from values[request]

    def fail(self, request: int) -> Iterator[int]:
        yield from range(request)
        raise ValueError("no more")

    def large(self, request: str) -> Iterator[str]:
        """Never end. The file has a line for each chunk, and a last one for the end."""
        with Path(request).open("a", buffering=1) as file:
            try:
                while True:
                    file.write("chunk\n")
                    yield "x" * LARGE_BYTES
            finally:
                file.write("closed\n")

    def pids(self, request: str) -> Iterator[int]:
        """Give the process again and again. The file has a line for each run."""
        with Path(request).open("a") as file:
            file.write("run\n")
        while True:
            yield os.getpid()

    def crash_first(self, request: None) -> Iterator[int]:
        if current().attempt == 1:
            os.kill(os.getpid(), signal.SIGKILL)
        yield current().attempt

    def whole(self, request: Any) -> Any:
        """Return the request, not in chunks."""
        return request
