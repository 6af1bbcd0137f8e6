"""An event loop that pauses whenever any thread has news for the loop's own thread."""

import asyncio
from collections.abc import Collection, Coroutine
from contextlib import suppress
from typing import Any


class PausingLoop:
    """Create it in the thread that runs it. Only ``pause`` may be called by other threads."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self._will_pause = False

    def run(self) -> None:
        """Run the loop until ``pause`` is called, or has been since the last run."""
        self.loop.run_forever()
        self._will_pause = False

    def pause(self, *_: object) -> None:
        if not self._will_pause:
            with suppress(RuntimeError):  # the loop is closed
                self._will_pause = True
                self.loop.call_soon_threadsafe(self.loop.stop)

    def close(self, last_work: Coroutine[Any, Any, None], timeout_s: float) -> None:
        """Run ``last_work``, and cancel the other tasks. ``asyncio.Runner`` would wait for them
        without a limit, and some tasks of Dask ignore a cancellation."""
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
