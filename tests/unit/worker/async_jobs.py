"""Async handlers that the tests run in real worker processes."""

import asyncio
import itertools
import sys
import time
from collections.abc import AsyncIterator, Callable
from functools import wraps
from typing import Any

from balancer import current
from tests.support.handlers.worker_jobs import ENDS, Together, exit_in_child


async def about(request: Any) -> Any:
    """The request, its id, and the loop by a number."""
    await asyncio.sleep(0)
    return [request, current().id, id(asyncio.get_running_loop())]


async def note(request: Any) -> None:
    await asyncio.sleep(0)
    print(request, file=sys.stderr, flush=True)


async def sometimes(request: Any) -> Any:
    return request or None


class Model:
    async def setup(self) -> None:
        self._loop = asyncio.get_running_loop()

    async def __call__(self, request: Any) -> Any:
        return [request, self._loop is asyncio.get_running_loop()]

    async def close(self) -> None:
        print("closed on its loop:", self._loop is asyncio.get_running_loop(), file=sys.stderr)


class Routes:
    async def resize(self, request: Any) -> Any:
        return ["resized", request]

    def crop(self, request: Any) -> Any:
        return ["cropped", request]

    async def frames(self, request: Any) -> AsyncIterator[Any]:
        yield request


class AsyncTogether:
    async def batch(self, requests: list[Any]) -> list[Any]:
        await asyncio.sleep(0)
        return Together().batch(requests)


def logged(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """A plain function that returns the coroutine of the one inside."""

    @wraps(function)
    def wrapper(request: Any) -> Any:
        return function(request)

    return wrapper


def hidden(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    def wrapper(request: Any) -> Any:
        return function(request)

    return wrapper


decorated = logged(about)
disguised = hidden(about)


async def end(request: str) -> Any:
    """Do what the request names, in a background task if it says so."""
    if request.startswith("background "):
        background = asyncio.create_task(end(request.removeprefix("background ")))
        await asyncio.wait([background])
        return "went on"
    await asyncio.sleep(0)
    return ENDS[request]()


async def end_later(request: str) -> str:
    """Answer at once. Then a background task does what the request names."""

    async def later() -> None:
        await asyncio.sleep(0.01)
        print("now", file=sys.stderr, flush=True)
        ENDS[request]()

    _tasks.append(asyncio.create_task(later()))
    return "answered"


_tasks: list[asyncio.Task[None]] = []


async def wait_to_be_cancelled(request: Any) -> None:
    async def wait() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            print("cleaned up", file=sys.stderr, flush=True)

    _tasks.append(asyncio.create_task(wait()))
    await asyncio.sleep(0)


async def hang(request: str) -> None:
    """Never come back: waiting, or in a call of C code."""
    async with asyncio.TaskGroup() as group:
        group.create_task(_ask_database(request))


async def _ask_database(request: str) -> None:
    print("began", file=sys.stderr, flush=True)
    if request == "hold the GIL":
        all(itertools.repeat(True))
    elif request == "block":
        time.sleep(1000)
    await asyncio.wait_for(asyncio.Event().wait(), 1000)


async def fork(request: Any) -> Any:
    """What a forked child ends with, and then a thread's result, for which the loop must wake."""
    return [exit_in_child(request), await asyncio.to_thread(_sleep)]


def _sleep() -> str:
    time.sleep(0.02)
    return "slept"


# --- what is refused ------------------------------------------------------------------------------


class GeneratesTogether:
    async def batch(self, requests: list[Any]) -> AsyncIterator[Any]:
        yield requests
