"""Generators that show how far they have run. Each has a plain and an async form."""

import asyncio
import datetime
import os
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

STEP_S = 1.0


def _counted(path: str, size_bytes: int) -> Iterator[bytes]:
    with open(path, "ab", buffering=0) as steps:
        while True:
            steps.write(b".")
            yield bytes(size_bytes)


def _changing(count: int) -> Iterator[Any]:
    row: dict[str, Any] = {}
    for number in range(count):
        row["n"] = datetime.date.fromordinal(number) if number % 2 else number
        yield row
    raise ValueError("no more rows")


def _then_blocked(gate: str) -> Iterator[int]:
    yield from range(50)
    while not Path(gate).exists():
        time.sleep(0.01)


class Jobs:
    def numbers(self, count: int) -> Iterator[int]:
        yield os.getpid()
        yield from range(count)

    async def numbers_async(self, count: int) -> AsyncIterator[int]:
        for chunk in self.numbers(count):
            yield chunk

    def counted(self, request: list[Any]) -> Iterator[bytes]:
        """Yield without an end, and add a byte to the file for each chunk."""
        yield from _counted(*request)

    async def counted_async(self, request: list[Any]) -> AsyncIterator[bytes]:
        for chunk in _counted(*request):
            yield chunk

    def changing(self, count: int) -> Iterator[Any]:
        """Yield the same dict with a new value each time, and then fail."""
        yield from _changing(count)

    async def changing_async(self, count: int) -> AsyncIterator[Any]:
        for chunk in _changing(count):
            yield chunk

    def then_blocked(self, gate: str) -> Iterator[int]:
        yield from _then_blocked(gate)

    async def then_blocked_async(self, gate: str) -> AsyncIterator[int]:
        for chunk in _then_blocked(gate):
            yield chunk

    def slow(self, path: str) -> Iterator[None]:
        """Take STEP_S for each chunk from the third on, but not before the file exists."""
        yield from (None, None)
        while True:
            time.sleep(STEP_S)
            while not Path(path).exists():
                time.sleep(0.01)
            with open(path, "a") as steps:
                steps.write(".")
            yield None

    async def slow_async(self, path: str) -> AsyncIterator[None]:
        steps = self.slow(path)
        while True:
            yield await asyncio.to_thread(next, steps)

    def then_nan(self, count: int) -> Iterator[float]:
        yield from [*range(count), float("nan"), 0]
