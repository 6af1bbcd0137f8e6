"""The calls that an Executor has not yet submitted to Dask, and the order in which it submits them.

This module does no I/O. ``task_table.py`` explains a call's annotations.
"""

from collections import deque
from collections.abc import Iterator
from heapq import heappop, heappush
from itertools import count
from typing import Any

from balancer.executor.executor_pool import SubmittedCall
from balancer.executor.on_dask.annotations import Annotations
from balancer.executor.on_dask.task_table import TaskTable


class WaitingCalls:
    """The waiting calls, in a separate queue for each set of annotations. So calls that wait for a
    scarce resource, such as a GPU, do not delay the calls that do not need it.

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
        """Yield the calls that may be submitted to Dask now, as pairs of annotations and an
        iterator of calls. The caller must add each call to the TaskTable before it takes the next
        one, because that table decides whether there is room for more."""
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
        """Push the queue of these annotations onto the heap ``_order``, or delete the queue if it
        is empty."""
        if queue := self._queues[annotations]:
            heappush(self._order, (-annotations.priority, queue[0][0], annotations))
        else:
            del self._queues[annotations]
