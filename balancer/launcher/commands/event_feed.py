"""The latest events, and the subscribers that receive new ones."""

from collections import deque
from collections.abc import Callable
from heapq import merge
from operator import itemgetter
from typing import Any

EVENTS_MAX = 1000
"""Number of events that are kept about requests, and again about everything else."""
_OF_REQUESTS = {"try_failed", "failed_over", "refused", "handler_error", "malformed", "left_out"}

Record = dict[str, Any]


class Feed:
    """Keep recent events and pass new ones to subscribers.

    A subscriber's callback must not block, because a slow subscriber must not delay the launcher.
    """

    def __init__(self) -> None:
        self.on_watched: Callable[[], None] = lambda: None
        """Called when the first subscriber is added and when the last one is removed."""
        self._of_requests: deque[tuple[int, Record]] = deque(maxlen=EVENTS_MAX)
        self._others: deque[tuple[int, Record]] = deque(maxlen=EVENTS_MAX)
        """Kept separately, so that thousands of request events do not displace the events about
        workers."""
        self._number = 0
        self._subscribers: list[Callable[[Record], None]] = []

    @property
    def is_watched(self) -> bool:
        return bool(self._subscribers)

    def publish(self, record: Record) -> None:
        self._number += 1
        # An event from the balancer may lack this field, and the launcher must not fail because of
        # that.
        kept = self._of_requests if record.get("event") in _OF_REQUESTS else self._others
        kept.append((self._number, record))
        for callback in list(self._subscribers):
            callback(record)

    def latest(self, number: int) -> list[Record]:
        """Return the latest events, oldest first."""
        both = merge(self._of_requests, self._others, key=itemgetter(0))
        return [record for _, record in both][-number:] if number > 0 else []

    def subscribe(self, callback: Callable[[Record], None]) -> None:
        self._subscribers.append(callback)
        if len(self._subscribers) == 1:
            self.on_watched()

    def unsubscribe(self, callback: Callable[[Record], None]) -> None:
        """Remove a subscriber. Do nothing if it is not subscribed."""
        if callback in self._subscribers:
            self._subscribers.remove(callback)
            if not self._subscribers:
                self.on_watched()
