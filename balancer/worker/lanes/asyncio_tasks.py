"""The tasks in which async handlers and ASGI applications run."""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from balancer.worker.async_handlers import LANE_TASK, process_loop, where_task_waits
from balancer.worker.lanes.lane import Lane
from balancer.worker.lanes.stacks import log_stack
from balancer.worker.lanes.thread_jobs import ThreadJobs


class Tasks:
    """Runs each lane as a task of the event loop, and cancels it with the lane."""

    def __init__(self, concurrency: int) -> None:
        self.running: set[asyncio.Task[None]] = set()
        self._loop = asyncio.get_running_loop()
        process_loop().request_task = None  # that is the router, which is no request
        self._thread_jobs = ThreadJobs(self._loop, concurrency)

    def run(self, lane: Lane, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Start ``work``, which must finish the lane, even if it is cancelled."""
        lane.enter()
        task = self._loop.create_task(work(), name=LANE_TASK + repr(lane.task.id))
        self.running.add(task)
        task.add_done_callback(self.running.discard)
        lane.on_cancel = partial(self._cancel, lane, task)

    def _cancel(self, lane: Lane, task: asyncio.Task[None], is_late: bool) -> None:
        if is_late:
            request = lane.task.id
            log_stack(f"request {request!r} is cancelled here", where_task_waits(task), request)
        lane.has_work_left = partial(self._thread_jobs.works_for, lane)
        # A task that is cancelled before its first step would run none of its code.
        self._loop.call_soon(task.cancel)
