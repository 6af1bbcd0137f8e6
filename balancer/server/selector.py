"""Wait for sockets with two priorities, so that those of low priority can be left unread."""

import math
import os
import select
import selectors
import sys
from collections.abc import Callable, Mapping
from typing import Any


class PrioritySelector(selectors.BaseSelector):
    """A selector whose descriptors have a high or a low priority, and a callback as their data.
    Those of high priority are also in a second selector, so waiting only for them needs no extra
    system call."""

    def __init__(self) -> None:
        self._all = selectors.DefaultSelector()
        self._high_priority = selectors.DefaultSelector()
        # An epoll descriptor can itself be polled. This costs less than half of asking which
        # descriptors are ready.
        self._high_priority_poll = select.poll()
        self._high_priority_poll.register(self._high_priority, select.POLLIN)
        self._callbacks: dict[int, Callable[[], object]] = {}
        if sys.platform == "linux":
            self._epoll_all = select.epoll.fromfd(os.dup(self._all.fileno()))
            self._epoll_high_priority = select.epoll.fromfd(os.dup(self._high_priority.fileno()))

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        self._high_priority.register(fileobj, events, data)
        return self.register_low_priority(fileobj, events, data)

    def register_low_priority(self, fileobj: Any, events: int, data: Any) -> selectors.SelectorKey:
        """Register a low-priority descriptor. ``wait_high_priority`` and ``urgent_only`` ignore
        it."""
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
        """Wait until descriptors are ready and run their callbacks. With ``urgent_only``, wait only
        for high-priority ones. Return True if any was ready. This is cheaper than ``select``, which
        creates a key and a pair for each."""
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

    def wait_high_priority(self, timeout_s: float) -> bool:
        """Wait until a high-priority descriptor is ready, without running callbacks. Return True if
        one is."""
        return bool(self._high_priority_poll.poll(math.ceil(timeout_s * 1000)))

    def get_map(self) -> Mapping[Any, selectors.SelectorKey]:
        return self._all.get_map()

    def close(self) -> None:
        if sys.platform == "linux":
            self._epoll_all.close()
            self._epoll_high_priority.close()
        self._high_priority.close()
        self._all.close()
