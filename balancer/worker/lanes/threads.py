"""The threads in which plain functions and WSGI applications run.

``ThreadPoolExecutor`` would keep the process from ending while a handler hangs.
"""

import asyncio
import os
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from queue import SimpleQueue

from balancer.wire import worker_messages
from balancer.worker.lanes.lane import Lane

NO_THREAD_RETRY_S = 0.1
Jobs = SimpleQueue[Callable[[], None]]


class Threads:
    """Runs each lane in a thread. It starts one only if none is idle, and uses the latest first."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._idle: list[Jobs] = []

    def run(self, lane: Lane, work: Callable[[Lane], None]) -> None:
        """Call ``work`` in a thread, with a context of its own. It must finish the lane."""
        try:
            jobs = self._idle.pop() if self._idle else self._start_thread()
        except RuntimeError:
            why = "the worker cannot start a thread: lower --concurrency, or raise `ulimit -u`"
            lane.finish(worker_messages.encode_retry(why, NO_THREAD_RETRY_S))
            return
        lane.in_loop = self._in_loop
        lane.enter()
        jobs.put(partial(copy_context().run, work, lane))

    def _start_thread(self) -> Jobs:
        jobs = Jobs()
        threading.Thread(target=self._serve, args=[jobs], name="lane", daemon=True).start()
        return jobs

    def _serve(self, jobs: Jobs) -> None:
        try:
            while True:
                jobs.get()()
                self._idle.append(jobs)
        except SystemExit as error:  # only in a child that the handler has forked
            os._exit(error.code if isinstance(error.code, int) else int(error.code is not None))
        except BaseException:  # its lane would never be answered
            traceback.print_exc()
            os._exit(1)

    def _in_loop(self, function: Callable[..., object], *arguments: object) -> None:
        with suppress(RuntimeError):  # the loop is closed, because the worker ends
            self._loop.call_soon_threadsafe(function, *arguments)
