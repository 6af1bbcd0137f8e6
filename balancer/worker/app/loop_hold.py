"""Notice an ASGI application that writes parts of a body without letting the event loop run.

Such an application *holds* the loop. Nothing else runs meanwhile, and it cannot be cancelled.
"""

import asyncio
from time import monotonic
from typing import ClassVar

HOLD_S_MAX = 0.2
HOLD_BYTES_MAX = 64 * 1024 * 1024
"""After its client has left, an application may write for this long, and this many bytes, without
reaching an ``await`` of its own, where it can be cancelled. Beyond that, ``send()`` gives the loop
a turn. All requests in one turn of the loop share the time, because many clients may leave
together."""


class LoopHold:
    """Tracks whether the event loop has had a turn since the application's last ``send()``."""

    _dropping_since: ClassVar[list[float]] = []
    """The time at which any request first dropped a part in the current turn of the loop, as the
    only item. The list is empty if none has. All requests share it."""

    def __init__(self) -> None:
        self.is_loop_held = False
        """True if the loop has not run since ``begin``."""
        self._loop = asyncio.get_running_loop()
        self._dropped_bytes = 0
        self._has_exceeded_limits = False

    def begin(self) -> None:
        """Note that a ``send()`` returns to the application. The hold lasts until the loop's next
        turn."""
        if not self.is_loop_held:
            self.is_loop_held, self._dropped_bytes = True, 0
            self._loop.call_soon(self._end)

    def _end(self) -> None:
        self.is_loop_held = False

    def exceeds_limits_with(self, size_bytes: int) -> bool:
        """Count a part that is dropped because the client has left. Return True if the application
        has exceeded HOLD_S_MAX or HOLD_BYTES_MAX, now or earlier in this request."""
        if self.is_loop_held:
            if not (since := self._dropping_since):
                since.append(monotonic())
                self._loop.call_soon(since.clear)
            self._dropped_bytes += size_bytes
            if monotonic() > since[0] + HOLD_S_MAX or self._dropped_bytes > HOLD_BYTES_MAX:
                self._has_exceeded_limits = True
        return self._has_exceeded_limits
