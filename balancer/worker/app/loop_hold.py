"""Notice an ASGI application that writes parts without letting the event loop run."""

import asyncio
from time import monotonic
from typing import ClassVar

HOLD_S_MAX = 0.2
HOLD_BYTES_MAX = 64 * 1024 * 1024
"""After its client has left, an application gets so much time and so many bytes to reach an
``await`` of its own, where it can be cancelled. All requests of one turn of the loop share the
time, because many clients may leave together."""


class LoopHold:
    """The time from the end of a ``send()`` to the next turn of the event loop."""

    _dropping_since: ClassVar[list[float]] = []
    """When a request first dropped a part in this turn of the loop; empty if none has."""

    def __init__(self) -> None:
        self.is_held = False
        """True if the loop has not run since ``begin``."""
        self._loop = asyncio.get_running_loop()
        self._dropped_bytes = 0
        self._has_exceeded_limits = False

    def begin(self) -> None:
        """Note that the application goes on after a ``send()``."""
        if not self.is_held:
            self.is_held, self._dropped_bytes = True, 0
            self._loop.call_soon(self._end)

    def _end(self) -> None:
        self.is_held = False

    def exceeds_limits_with(self, size_bytes: int) -> bool:
        """Count a part that nobody reads. Return True if this or an earlier hold was too long."""
        if self.is_held:
            if not (since := self._dropping_since):
                since.append(monotonic())
                self._loop.call_soon(since.clear)
            self._dropped_bytes += size_bytes
            if monotonic() > since[0] + HOLD_S_MAX or self._dropped_bytes > HOLD_BYTES_MAX:
                self._has_exceeded_limits = True
        return self._has_exceeded_limits
