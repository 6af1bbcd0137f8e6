"""Substitutes for ``select.poll()``: an event loop or greenlets run while the worker waits."""

import select
from collections.abc import Callable

# Keep the original functions, before user code can make gevent or eventlet replace them.
from select import poll
from selectors import EVENT_READ, DefaultSelector
from typing import Any

from balancer.worker.sockets.inbox import Poll

_select = select.select


class DescriptorSet:
    """A substitute for ``select.poll()`` that has a descriptor of its own. That descriptor is
    readable while any registered one is, so an event loop can wait for the whole set."""

    def __init__(self, wait: Callable[[int, float], object] = lambda *_: None) -> None:
        """Create an empty set. ``poll`` waits by calling ``wait`` with the descriptor of the set
        and a timeout in seconds."""
        self._wait = wait
        self._poll = poll()
        self._selector = DefaultSelector()

    def fileno(self) -> int:
        return int(self._selector.fileno())

    def register(self, source: Any, events: int) -> None:
        self._poll.register(source, events)
        self._selector.register(source, EVENT_READ)

    def unregister(self, descriptor: int) -> None:
        self._poll.unregister(descriptor)
        self._selector.unregister(descriptor)

    def poll(self, timeout_ms: int) -> list[tuple[int, int]]:
        """Return the descriptors with events, after at most ``timeout_ms``."""
        ready = self._poll.poll(0)
        if ready or not timeout_ms:
            return ready
        self._wait(self.fileno(), timeout_ms / 1000)
        return self._poll.poll(0)


def poll_for_main_thread() -> Poll:
    """Return the poll object for a worker with a WSGI application.

    If gevent or eventlet has patched ``select``, other greenlets run while the main thread waits in
    it. Any thread may poll it with a timeout of 0.
    """
    if select.select is _select:
        return poll()
    return DescriptorSet(lambda descriptor, wait_s: select.select([descriptor], [], [], wait_s))
