"""Wait for sockets that have either a high or a low priority.

The clients' ROUTER has the low priority, so that the balancer can leave it unread while all workers
are busy, and still wake up for a worker's reply.
"""

import os
import select
import selectors
import sys
from collections.abc import Callable, Mapping
from typing import Any


class PrioritySelector(selectors.BaseSelector):
    """A selector whose descriptors have a high or a low priority, and a callback as their data.

    ``register`` gives the high priority. Such descriptors are registered in two selectors: one for
    all descriptors, and one for the high priority only. So switching between the two kinds of wait
    needs no extra system call.
    """

    def __init__(self) -> None:
        self._all = selectors.DefaultSelector()
        self._high_priority = selectors.DefaultSelector()
        self._callbacks: dict[int, Callable[[], object]] = {}
        if sys.platform == "linux":
            self._epoll_all = select.epoll.fromfd(os.dup(self._all.fileno()))
            self._epoll_high_priority = select.epoll.fromfd(os.dup(self._high_priority.fileno()))

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        self._high_priority.register(fileobj, events, data)
        return self.register_low_priority(fileobj, events, data)

    def register_low_priority(self, fileobj: Any, events: int, data: Any) -> selectors.SelectorKey:
        """Register a descriptor with low priority. It does not wake up ``run_callbacks`` with
        ``urgent_only``."""
        key = self._all.register(fileobj, events, data)
        self._callbacks[key.fd] = data
        return key

    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        if fileobj in self._high_priority.get_map():
            self._high_priority.unregister(fileobj)
        key = self._all.unregister(fileobj)
        del self._callbacks[key.fd]
        return key

    def modify(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        if fileobj in self._high_priority.get_map():
            self._high_priority.modify(fileobj, events, data)
        key = self._all.modify(fileobj, events, data)
        self._callbacks[key.fd] = data
        return key

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        return self._all.select(timeout)

    def run_callbacks(self, timeout_s: float | None, *, urgent_only: bool = False) -> bool:
        """Wait until descriptors are ready, and run their callbacks. With ``urgent_only``, wait
        only for descriptors of high priority. Return True if any descriptor was ready. This is
        cheaper than ``select``, which creates a ``(key, events)`` pair for each ready
        descriptor."""
        callbacks = self._callbacks
        if sys.platform == "linux":
            epoll = self._epoll_high_priority if urgent_only else self._epoll_all
            ready = epoll.poll(timeout_s, len(callbacks) or 1)
        else:
            selector = self._high_priority if urgent_only else self._all
            ready = [(key.fd, events) for key, events in selector.select(timeout_s)]
        for descriptor, _ in ready:
            callback = callbacks.get(descriptor)
            if callback is not None:  # an earlier callback may have unregistered it
                callback()
        return bool(ready)

    def get_map(self) -> Mapping[Any, selectors.SelectorKey]:
        return self._all.get_map()

    def close(self) -> None:
        if sys.platform == "linux":
            self._epoll_all.close()
            self._epoll_high_priority.close()
        self._high_priority.close()
        self._all.close()
