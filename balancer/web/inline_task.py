"""Run a coroutine without the turns of the event loop that a task of asyncio needs.

A task of asyncio starts in a later turn, and so does each step after a future. Here both happen at
once. The coroutine may await the futures of asyncio, too. It cannot use ``asyncio.timeout`` or a
``TaskGroup``, and it must not await anything once it is cancelled. No other coroutine may await the
same future.
"""

import asyncio
from collections.abc import Callable, Coroutine, Generator
from contextlib import closing, suppress
from typing import Any

from balancer.process.assumptions import assumption

with (
    assumption("asyncio tells a task in another way what it waits for") as check,
    closing(asyncio.SelectorEventLoop()) as _loop,
):
    _future = _loop.create_future()
    check(next(_future.__await__(), None) is _future)
    check(list(asyncio.sleep(0).__await__()) == [None])


class Wakeup:
    """A callback that resumes the ``InlineTask`` that awaits it, if there is one."""

    _resume: Callable[[], None] | None = None

    def __call__(self, _: object) -> None:
        if (resume := self._resume) is not None:
            self._resume = None
            resume()

    def __await__(self) -> Generator[Any, None, None]:
        yield self

    def add_done_callback(self, resume: Callable[[], None]) -> None:
        self._resume = resume

    def cancel(self) -> None:
        self._resume = None


class InlineTask:
    """A coroutine that ``step`` starts. It must handle its own exceptions."""

    def __init__(self, coroutine: Coroutine[Any, Any, None]) -> None:
        self._coroutine: Any = coroutine
        self._awaited: Any = None

    def step(self, _: object = None) -> None:
        """Run the coroutine until it waits or ends."""
        if self._coroutine is None:
            return
        try:
            self._awaited = self._coroutine.send(None)
        except (StopIteration, asyncio.CancelledError):
            self._coroutine = self._awaited = None
            return
        if self._awaited is None:  # ``asyncio.sleep(0)``
            asyncio.get_running_loop().call_soon(self.step)
        else:
            self._awaited.add_done_callback(self.step)

    def cancel(self) -> None:
        """Raise CancelledError in the coroutine. That waits a turn, because it may be running."""
        if self._coroutine is not None:
            asyncio.get_running_loop().call_soon(self._interrupt, self._coroutine)
            self._coroutine = None

    def _interrupt(self, coroutine: Any) -> None:
        awaited, self._awaited = self._awaited, None  # it may refer to a large response
        if awaited is not None:
            awaited.cancel()
        if coroutine.cr_frame is not None:
            with suppress(asyncio.CancelledError):
                coroutine.throw(asyncio.CancelledError())


async def is_set_before(event: asyncio.Event, deadline: float) -> bool:
    """Wait for the event, but not beyond this time of the loop. Return True if it was set."""
    loop = asyncio.get_running_loop()
    waiting = loop.create_task(event.wait())
    try:
        return bool((await asyncio.wait([waiting], timeout=deadline - loop.time()))[0])
    finally:
        waiting.cancel()
