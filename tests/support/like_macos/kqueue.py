"""``select.kqueue`` on top of epoll, so that ``selectors`` and asyncio take their code for macOS.

It differs from epoll in two ways (filt_kqueue and knote_process in XNU's kern_event.c):

- Reading and writing are two events.
- The descriptor of a kqueue stays readable until its own ``control`` finds no event, even if the
  socket was read long ago. Here an event is queued when any kqueue of the process is asked, as an
  event loop does before it reads.
"""

import select
from _weakrefset import WeakSet
from io import FileIO
from os import EFD_CLOEXEC, EFD_NONBLOCK, eventfd
from select import EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, epoll

READ, WRITE = -1, -2
ADD, DELETE = 1, 2
_MASKS = {READ: EPOLLIN, WRITE: EPOLLOUT}
_watched = WeakSet()
"""The kqueues whose descriptor is in use."""


class Kevent:
    def __init__(self, ident, filter=READ, flags=ADD):
        self.ident = ident if isinstance(ident, int) else ident.fileno()
        self.filter, self.flags = filter, flags


class Kqueue:
    def __init__(self):
        self._sources = epoll()
        self._masks = {}
        self._own = None
        """An epoll over the sources and ``_queued``. Few kqueues need one."""

    def fileno(self):
        if self._own is None:
            self._own = epoll()
            self._queued = FileIO(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK), "r+")
            self._own.register(self._sources, EPOLLIN)
            self._own.register(self._queued, EPOLLIN)
            _watched.add(self)
        return self._own.fileno()

    def control(self, changes, events_max, timeout=None):
        for change in changes or ():
            self._apply(change)
        if not events_max:
            return []
        events = [
            Kevent(descriptor, kind)
            for descriptor, ready in self._sources.poll(timeout, events_max)
            for kind, mask in _MASKS.items()
            if self._masks.get(descriptor, 0) & mask and ready & (mask | EPOLLHUP | EPOLLERR)
        ]
        if self._own is not None:
            self._queued.read(8)
        for one in list(_watched):
            one._queue_if_ready()
        return events[:events_max]

    def _apply(self, change):
        before, mask = self._masks.pop(change.ident, 0), _MASKS[change.filter]
        if before:
            try:
                self._sources.unregister(change.ident)
            except OSError:  # closing a descriptor removes its events
                before = 0
        if after := before | mask if change.flags == ADD else before & ~mask:
            self._sources.register(change.ident, after)
            self._masks[change.ident] = after

    def _queue_if_ready(self):
        try:
            if self._sources.poll(0, 1):
                self._queued.write((1).to_bytes(8, "little"))
        except ValueError:
            pass  # Another thread has closed this kqueue.

    def close(self):
        self._sources.close()
        if self._own is not None:
            _watched.discard(self)
            self._own.close()
            self._queued.close()

    __del__ = close


def imitate():
    vars(select).update(kqueue=Kqueue, kevent=Kevent, KQ_EV_ADD=ADD, KQ_EV_DELETE=DELETE)
    vars(select).update(KQ_FILTER_READ=READ, KQ_FILTER_WRITE=WRITE)
