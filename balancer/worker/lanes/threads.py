"""The threads in which plain functions and WSGI applications run.

``ThreadPoolExecutor`` would keep the process from ending while a handler hangs.
"""

import asyncio
import os
import sys
import threading
from collections.abc import Callable
from contextvars import copy_context
from functools import partial
from queue import SimpleQueue
from time import monotonic

from balancer.wire import worker_messages
from balancer.worker.lanes.lane import Lane
from balancer.worker.lanes.stacks import log_stack, stack_of
from balancer.worker.logs.error_log import log_error

NO_THREAD_RETRY_S = 0.1
IDLE_CHECK_S = 0.01


class LaneThread(threading.Thread):
    """A daemon thread that runs one job after another."""

    def __init__(self, on_idle: Callable[["LaneThread"], None]) -> None:
        super().__init__(name="lane", daemon=True)
        self.jobs = SimpleQueue[Callable[[], None]]()
        self.has_job = False
        self._on_idle = on_idle

    def run(self) -> None:
        # A thread that a handler starts inherits this, and the worker waits for it at its end. For
        # this thread the interpreter has read the flag already.
        self._daemonic = False
        try:
            while True:
                self.jobs.get()()
                self.has_job = False
                self._on_idle(self)
        except SystemExit as error:  # only in a child that the handler has forked
            os._exit(error.code if isinstance(error.code, int) else int(error.code is not None))
        except BaseException as error:  # its lane would never be answered
            log_error("the thread of a lane raised", error)
            os._exit(1)


class Threads:
    """Runs each lane in a thread. It starts one only if none is idle, and uses the latest first."""

    def __init__(self) -> None:
        self._idle: list[LaneThread] = []
        self._count = 0

    def run(self, lane: Lane, work: Callable[[Lane], None]) -> None:
        """Call ``work`` in a thread, with a context of its own. It must finish the lane."""
        try:
            thread = self._idle.pop() if self._idle else self._start_thread()
        except RuntimeError:
            why = "the worker cannot start a thread: lower --concurrency, or raise `ulimit -u`"
            lane.finish(worker_messages.encode_retry(why, NO_THREAD_RETRY_S))
            return
        lane.leave_loop()
        lane.on_cancel = partial(_log_if_late, lane, thread)
        lane.enter()
        thread.has_job = True
        thread.jobs.put(partial(copy_context().run, work, lane))

    async def wait_until_idle(self, timeout_s: float) -> None:
        ends_at = monotonic() + timeout_s
        while len(self._idle) < self._count and monotonic() < ends_at:
            await asyncio.sleep(IDLE_CHECK_S)

    def _start_thread(self) -> LaneThread:
        thread = LaneThread(self._idle.append)
        thread.start()
        self._count += 1
        return thread


def _log_if_late(lane: Lane, thread: LaneThread, is_late: bool) -> None:
    """Log where a thread is. Among the stacks of all threads at a kill, it is hard to find."""
    frame = sys._current_frames().get(thread.ident or 0) if is_late else None
    if frame is not None:  # a greenlet has none
        log_stack(f"request {lane.task.id!r} takes too long here", stack_of(frame), lane.task.id)
