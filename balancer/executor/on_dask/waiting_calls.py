"""The calls that wait in the program, and the order in which Dask gets them. This does no I/O."""

from collections import deque
from collections.abc import Iterator
from heapq import heappop, heappush
from itertools import count
from typing import Any

from balancer.executor.executor_pool import SubmittedCall
from balancer.executor.on_dask.annotations import Annotations
from balancer.executor.on_dask.task_table import TaskTable


class WaitingCalls:
    """A queue for each set of annotations, so that other calls can pass those that wait for a GPU.

    The queue with the highest priority comes first, and among equals the one with the oldest call.
    """

    def __init__(self, tasks: TaskTable) -> None:
        self._tasks = tasks
        self._queues: dict[Annotations, deque[tuple[int, SubmittedCall]]] = {}
        self._order: list[tuple[Any, int, Annotations]] = []
        """A heap with an entry for each queue."""
        self._numbers = count()

    def __bool__(self) -> bool:
        return bool(self._queues)

    def add(self, call: SubmittedCall, annotations: Annotations) -> None:
        queue = self._queues.setdefault(annotations, deque())
        queue.append((next(self._numbers), call))
        if len(queue) == 1:
            self._schedule(annotations)

    def refills(self) -> Iterator[tuple[Annotations, Iterator[SubmittedCall]]]:
        """Yield the calls for which Dask has room, by their annotations. The caller must add each
        call to the table of tasks before it takes the next one."""
        visited = []
        while self._order and self._tasks.needs_refill():
            *_, annotations = heappop(self._order)
            visited.append(annotations)
            if self._tasks.needs_refill(annotations):
                yield annotations, self._take(annotations)
        for annotations in visited:
            self._schedule(annotations)

    def _take(self, annotations: Annotations) -> Iterator[SubmittedCall]:
        queue = self._queues[annotations]
        while queue and self._tasks.has_room(annotations):
            yield queue.popleft()[1]

    def _schedule(self, annotations: Annotations) -> None:
        """Give a queue its place in the order, or forget it if it is empty."""
        if queue := self._queues[annotations]:
            heappush(self._order, (-annotations.priority, queue[0][0], annotations))
        else:
            del self._queues[annotations]
