"""Run a function when an event loop is closed or garbage-collected.

asyncio has no hook for that. But a loop drops its timers then, and so frees an object to which only
a timer refers.
"""

import weakref
from asyncio import AbstractEventLoop
from collections.abc import Callable
from contextvars import Context

RENEW_S = 86_400
"""The delay of the timer, which renews itself when it fires. An endless delay is not possible,
because event loops such as Qt's do not accept very long delays."""


class LoopFinalizer:
    """Runs a function once: when the running loop ends, or earlier when this object is called.

    Until then the loop keeps ``kept`` alive. As long as the function refers to the loop, the loop
    is not garbage-collected.
    """

    def __init__(self, loop: AbstractEventLoop, function: Callable[[], None], kept: object) -> None:
        self._finalizer = weakref.finalize(_TimerTarget(loop, kept), function)
        self._finalizer.atexit = False  # another thread may still run the loop then

    def __call__(self) -> None:
        if pending := self._finalizer.detach():
            target, function, _, _ = pending
            function()
            if timer := target.timer():
                timer.cancel()


class _TimerTarget:
    """The object to which only the timer refers."""

    def __init__(self, loop: AbstractEventLoop, kept: object) -> None:
        self._loop, self._kept = loop, kept
        self._renew()

    def _renew(self) -> None:
        # Give the timer an empty context. By default it would copy the current one, and so keep the
        # context variables of the task that made the first call alive.
        self.timer = weakref.ref(self._loop.call_later(RENEW_S, self._renew, context=Context()))
