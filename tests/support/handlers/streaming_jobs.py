"""Handlers that yield their results."""

import asyncio
import os
import signal
import time
from collections.abc import AsyncIterator, Iterator
from functools import wraps
from pathlib import Path
from typing import Any

from balancer import Decline, current, task


def _decorated(function: Any) -> Any:
    @wraps(function)
    def call(self: Any, request: Any) -> Any:
        return function(self, request)

    return call


class Jobs:
    """Each method serves the route of its name."""

    @task
    def count(self, request: int) -> Iterator[int]:
        yield from range(request)

    @task
    @_decorated
    def count_decorated(self, request: int) -> Iterator[int]:
        yield from range(request)

    @task
    async def count_async(self, request: int) -> AsyncIterator[int]:
        for number in range(request):
            await asyncio.sleep(0)
            yield number

    @task
    def write_end(self, path: str) -> Iterator[int]:
        """Yield numbers without an end. Write a file when the generator is closed."""
        number = 0
        try:
            while True:
                yield number
                number += 1
        finally:
            Path(path).write_text(f"closed after {number}")

    @task
    async def write_end_async(self, path: str) -> AsyncIterator[int]:
        try:
            while True:
                yield 0
        finally:
            await asyncio.sleep(0)
            Path(path).write_text("closed")

    @task
    def describe(self, request: int) -> Iterator[Any]:
        for _ in range(request):
            yield current().id, current().attempt, current().remaining_s()

    @task
    def fail_after(self, request: int) -> Iterator[int]:
        yield from range(request)
        raise ValueError("no more rows")

    @task
    def yield_range(self, request: int) -> Iterator[Any]:
        yield request
        yield range(2)

    @task
    def die_after(self, request: int) -> Iterator[int]:
        yield from range(request)
        os.kill(os.getpid(), signal.SIGKILL)

    @task
    def die_once(self, path: str) -> Iterator[int]:
        """Die before the first chunk, unless another worker has done that."""
        if not Path(path).exists():
            Path(path).touch()
            os.kill(os.getpid(), signal.SIGKILL)
        yield from range(3)

    @task
    def pause(self, request: list[float]) -> Iterator[float]:
        """Take so many seconds for each chunk."""
        for pause_s in request:
            time.sleep(pause_s)
            yield pause_s

    @task(try_timeout=0.3)
    def pause_briefly(self, request: list[float]) -> Iterator[float]:
        return (yield from self.pause(request))

    @task(try_timeout=200)
    def limits(self, request: None) -> Iterator[list[float]]:
        """Yield the time after a pause, then when the attempt would end at the latest."""
        time.sleep(0.05)
        yield [time.monotonic()]
        yield [current().deadline]

    @task
    def wait_then_hang(self, path: str) -> Iterator[int]:
        """Yield one chunk when the file exists, and never a second one."""
        Path(f"{path}.begun").touch()
        while not Path(path).exists():
            time.sleep(0.01)
        yield 0
        time.sleep(600)

    @task
    def fill(self, request: list[int]) -> Iterator[bytes]:
        """Yield so many chunks of so many bytes."""
        count, size_bytes = request
        for _ in range(count):
            yield os.urandom(size_bytes)

    @task
    def decline_late(self, request: int) -> Iterator[int]:
        yield request
        raise Decline

    @task
    def measure(self, request: str) -> Iterator[Any]:
        yield len(request)
        yield request[0]

    @task
    def fail_at_end(self, request: int) -> Iterator[int]:
        try:
            yield request
        finally:
            raise OSError("cannot close")

    @task
    def decline(self, request: Any) -> Iterator[int]:
        raise Decline
        yield request

    @task
    def double(self, request: Any) -> Any:
        return 2 * request

    @task
    def pid(self, request: Any) -> int:
        return os.getpid()
