"""A thread that sends what user code has written or yielded, while that code keeps its own thread
busy."""

# Use ``_thread``, not ``threading``: user code may have gevent patch ``threading``, whose
# threads then become greenlets.
from _thread import allocate_lock, start_new_thread
from collections.abc import Callable
from contextlib import suppress
from time import sleep

TICK_S = 0.01


class Ticker:
    """After ``start``, calls ``tick`` every TICK_S until that returns False."""

    def __init__(self, tick: Callable[[], bool]) -> None:
        self._tick = tick
        self.thread: int | None = None
        self._asleep = allocate_lock()

    def start(self) -> None:
        """Start the ticks, or resume them. Only the main thread may call this."""
        if self.thread is None:
            # If the system refuses the thread, the output is only sent later.
            with suppress(RuntimeError):
                self.thread = start_new_thread(self._run, ())
        elif self._asleep.locked():
            self._asleep.release()

    def _run(self) -> None:
        while self._asleep.acquire():
            sleep(TICK_S)
            while self._tick():
                sleep(TICK_S)
