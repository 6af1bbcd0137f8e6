"""The time at which each open call must end."""

import math
from collections.abc import Iterator, Mapping
from heapq import heapify, heappop, heappush, heapreplace
from typing import Any, Generic

from balancer.client.calls import Call, Owner

SLACK = 64


class CallDeadlines(Generic[Owner]):
    """A heap of deadlines. It skips ended calls, which are no longer in ``calls``."""

    def __init__(self, calls: Mapping[bytes, Call[Owner]]) -> None:
        self._calls = calls
        self._heap: list[tuple[float, bytes]] = []

    def add(self, call: Call[Any]) -> None:
        """Remember the deadline of a new call."""
        if len(self._heap) > SLACK + 2 * len(self._calls):
            # Remove the entries of ended calls. Most calls end long before their deadline, so a
            # fast client would otherwise keep an entry for every call of the last thirty seconds.
            self._heap = [end for end in self._heap if end[1] in self._calls]
            heapify(self._heap)
        heappush(self._heap, (call.ends_at, call.id))

    def next_at(self) -> float:
        """Return the earliest deadline of an open call, or infinity if no call is open."""
        heap = self._heap
        while heap and heap[0][1] not in self._calls:
            heappop(heap)
        return heap[0][0] if heap else math.inf

    def due(self, now: float) -> Iterator[Call[Owner]]:
        """Yield the calls past their deadline. End each call before you ask for the next."""
        while self._heap and self._heap[0][0] <= now:
            call = self._calls.get(self._heap[0][1])
            if call is not None and call.ends_at > now:  # it was extended
                heapreplace(self._heap, (call.ends_at, call.id))
                continue
            if call is not None:
                yield call
            heappop(self._heap)
