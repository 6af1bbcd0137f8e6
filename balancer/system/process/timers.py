"""A queue of callbacks that are due at given times. The queue never reads the clock or sleeps: the
event loop that uses it does both.
"""

import heapq
import math
from collections.abc import Callable
from itertools import count


class Timer:
    """A callback that is due at one instant. ``cancel`` may be called repeatedly."""

    __slots__ = ("callback", "when")

    def __init__(self, when: float, callback: Callable[[], None] | None) -> None:
        self.when = when
        self.callback = callback
        """The function to call; None once the timer has run or was cancelled."""

    def cancel(self) -> None:
        self.callback = None


class TimerQueue:
    """Timers in the order in which they are due. Timers that are due at the same instant run in the
    order in which they were added.
    """

    def __init__(self) -> None:
        self.next_at = math.inf
        """When the first timer is due, even if it was cancelled; infinite if there is none."""
        self._heap: list[tuple[float, int, Timer]] = []
        self._numbers = count()

    def add(self, when: float, callback: Callable[[], None]) -> Timer:
        timer = Timer(when, callback)
        heapq.heappush(self._heap, (when, next(self._numbers), timer))
        self.next_at = self._heap[0][0]
        return timer

    def run_next(self) -> None:
        """Remove the first timer, and run its callback unless it was cancelled."""
        timer = self._pop()
        callback = timer.callback
        timer.callback = None
        if callback is not None:
            callback()

    def skip_cancelled(self) -> None:
        """Remove cancelled timers from the front, so that the event loop does not wake up for
        them.
        """
        while self._heap and self._heap[0][2].callback is None:
            self._pop()

    def _pop(self) -> Timer:
        timer = heapq.heappop(self._heap)[2]
        self.next_at = self._heap[0][0] if self._heap else math.inf
        return timer
