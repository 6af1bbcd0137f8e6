"""Find and log the line that blocks the event loop, from a thread.

The balancer notices a blocked loop by itself. This only names the cause, which is not possible
while C code holds the GIL.
"""

import asyncio
import sys
from _thread import get_ident, start_new_thread  # gevent does not turn these into greenlets
from collections.abc import Callable
from contextvars import Context
from time import sleep
from types import FrameType

from balancer.worker.lanes.lane import Lane, own_lane
from balancer.worker.lanes.stacks import log_stack, stack_of

TICK_S = 0.25
LOOKS_MAX = 5
"""The loop is blocked if it is found in tasks so many times without a turn of its timers."""


class Watchdog:
    """While it is entered, looks at the event loop every TICK_S. Call ``note_turn`` from the loop
    as often."""

    def __init__(self, loop: asyncio.AbstractEventLoop, report: Callable[[Lane], None]) -> None:
        """``report`` is called in the watchdog's thread, with the lane that blocks the loop."""
        self._loop = loop
        self._report = report
        self._loop_thread = get_ident()
        self._turns = 0
        self._is_watching = False

    def __enter__(self) -> None:
        self._is_watching = True
        start_new_thread(self._watch, ())

    def __exit__(self, *_: object) -> None:
        self._is_watching = False

    def note_turn(self) -> None:
        self._turns += 1

    def _watch(self) -> None:
        turns = self._turns
        tasks: list[int] = []
        """The id of the running task, for each look since the loop's last turn."""
        while self._is_watching:
            sleep(TICK_S)
            if turns != self._turns:
                turns = self._turns
                tasks.clear()
            elif len(tasks) < LOOKS_MAX:
                self._look(tasks)

    def _look(self, tasks: list[int]) -> None:
        task = asyncio.current_task(self._loop)
        if task is None:
            return  # the loop itself runs, and other threads leave it little time
        tasks.append(id(task))
        if len(tasks) == LOOKS_MAX:
            self._on_blocked(task, is_only_task=len(set(tasks)) == 1)

    def _on_blocked(self, task: "asyncio.Task[object]", *, is_only_task: bool) -> None:
        frame = sys._current_frames().get(self._loop_thread)
        context = _context_of(task, frame)
        lane = None if context is None else context.get(own_lane)
        if lane is not None and lane.is_finished:
            lane = None  # a background task
        if lane is not None and is_only_task:
            self._report(lane)
        who = "a task" if lane is None else f"request {lane.task.id!r}"
        who += " has" if is_only_task else " and others have"
        problem = f"blocked the event loop for {LOOKS_MAX * TICK_S:g} s"
        fix = "all requests of this worker wait: move this call to asyncio.to_thread"
        log_stack(f"{who} {problem}, so {fix}", stack_of(frame), lane.task.id if lane else None)


def _context_of(task: "asyncio.Task[object]", frame: FrameType | None) -> Context | None:
    """Return the context in which the loop runs now. A request's own tasks inherit its lane."""
    if sys.version_info >= (3, 12):
        return task.get_context()
    # Python 3.11 has no public way, but its private parts no longer change.
    while frame is not None and frame.f_code is not asyncio.Handle._run.__code__:
        frame = frame.f_back
    return None if frame is None else frame.f_locals["self"]._context
