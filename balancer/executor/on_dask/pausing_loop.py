"""An asyncio event loop that any thread can pause, so that the loop's thread can do other work
outside the loop."""

import asyncio
from collections.abc import Collection, Coroutine
from contextlib import suppress
from typing import Any


class PausingLoop:
    """An event loop whose ``run`` returns when ``pause`` is called, and can then be called again.

    Create it in the thread that will run it. Only ``pause`` is thread-safe.
    """

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self._will_pause = False

    def run(self) -> None:
        """Run the loop until ``pause`` is called. If ``pause`` was already called since the
        previous run, return after one iteration of the loop."""
        self.loop.run_forever()
        self._will_pause = False

    def pause(self, *_: object) -> None:
        if not self._will_pause:
            with suppress(RuntimeError):  # the loop is closed
                self._will_pause = True
                self.loop.call_soon_threadsafe(self.loop.stop)

    def close(self, last_work: Coroutine[Any, Any, None], timeout_s: float) -> None:
        """Run ``last_work``, cancel the remaining tasks, and close the loop. Each of the two waits
        lasts at most ``timeout_s``. ``asyncio.Runner`` is not used, because it waits for cancelled
        tasks without a limit, and some of Dask's tasks ignore a cancellation."""
        self._wait_for([self.loop.create_task(last_work)], timeout_s)
        if left := asyncio.all_tasks(self.loop):
            for task in left:
                task.cancel()
            self._wait_for(left, timeout_s)
        self.loop.close()

    def _wait_for(self, tasks: Collection[asyncio.Task[Any]], timeout_s: float) -> None:
        waiting = self.loop.create_task(asyncio.wait(tasks, timeout=timeout_s))
        waiting.add_done_callback(lambda _: self.loop.stop())
        while not waiting.done():
            self.run()
