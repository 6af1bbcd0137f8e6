"""What a client must do differently under gevent.

gevent can monkey-patch threads, ``select`` and ``queue`` separately. A thread that waits for a call
either polls the sockets, or sleeps on its *mailbox*: the queue that receives its ended calls.

If gevent has turned threads into greenlets, both kinds of wait let other greenlets run, whatever
else is patched. Otherwise a mailbox must work between real threads, and so blocks all greenlets of
its thread. Polling then lets other greenlets run only if ``select`` is patched.
"""

import importlib
import select
import sys
import threading
from _queue import SimpleQueue
from contextlib import suppress
from types import BuiltinFunctionType
from typing import Any


def queue_class() -> type[SimpleQueue[Any]]:
    """Return the queue class for a mailbox: gevent's if threads are greenlets, and otherwise the
    unpatched ``SimpleQueue``. The name ``queue.SimpleQueue`` cannot be used, because gevent may
    have patched it although threads are not patched, or the reverse."""
    if not _has_green_threads():
        return SimpleQueue
    green: type[SimpleQueue[Any]] = importlib.import_module("gevent.queue").Queue
    return green


def poll_class() -> type[select.poll] | type[GreenPoll]:
    """Return the class with which a thread polls. If threads are greenlets, the system's poll would
    stop all of them."""
    is_patched = type(select.poll) is not BuiltinFunctionType and "gevent" in sys.modules
    return GreenPoll if is_patched or _has_green_threads() else select.poll


def current_hub() -> Any:
    """Return gevent's event loop of this real thread, or None if threads are not greenlets."""
    return sys.modules["gevent"].get_hub() if _has_green_threads() else None


class GreenPoll:
    """Like ``select.poll``, but other greenlets run during a wait. They may wait on the same
    object, and may close the descriptors.

    On Linux, gevent's event loop aborts the process if a descriptor is closed just after the loop
    was asked to watch it. So gevent watches only an epoll object that contains the descriptors. The
    epoll object is closed together with this one, which a waiting greenlet keeps alive.
    """

    def __init__(self) -> None:
        self._events: dict[int, int] = {}
        self._timeout = importlib.import_module("gevent").Timeout
        self._wait_read = importlib.import_module("gevent.socket").wait_read
        self._epoll: Any = None
        """The epoll object. It is None on systems other than Linux, or if no descriptor was
        free."""
        with suppress(AttributeError, OSError):
            self._epoll = importlib.import_module("gevent.monkey").get_original("select", "epoll")()

    def register(self, descriptor: int, events: int) -> None:
        if self._epoll is not None:
            self._epoll.register(descriptor, events)
        self._events[descriptor] = events

    def poll(self, timeout_ms: float) -> list[tuple[int, int]]:
        if self._epoll is None:
            return self._poll_directly(timeout_ms)
        with self._timeout(timeout_ms / 1000, False):  # False ends the block without an exception
            self._wait_read(self._epoll.fileno())
        return list(self._epoll.poll(0))

    def _poll_directly(self, timeout_ms: float) -> list[tuple[int, int]]:
        # Create a new poll object each time, because gevent's works only in the real thread that
        # has created it.
        poll = importlib.import_module("gevent.select").poll()
        for descriptor, events in self._events.items():
            poll.register(descriptor, events)
        return list(poll.poll(timeout_ms))


def _has_green_threads() -> bool:
    return type(threading.get_ident) is not BuiltinFunctionType and "gevent" in sys.modules
