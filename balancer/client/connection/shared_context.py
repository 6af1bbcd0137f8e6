"""The ZeroMQ context that all clients of a process share.

A context has two threads, and libzmq aborts the program if it finds no file descriptors for them.
So there is only one, and no client takes descriptors between the check for them and their use.

The context ends with its last user, so that a program without open clients can fork safely.
"""

import _thread
from collections.abc import Callable
from os import getpid
from typing import Any

import zmq

from balancer.client.interruptible_lock import InterruptibleLock
from balancer.protocol.net.spare_descriptors import OF_FIRST_CONNECTION, check_spare


class SharedContext:
    """The context of one process, and those who use it."""

    def __init__(self) -> None:
        # Not gevent's lock, which does not work between real threads.
        self._lock = InterruptibleLock(_thread.RLock)
        self._context: zmq.SyncContext | None = None
        self._users: set[object] = set()
        """The references are strong, to keep the users' sockets from the garbage collector. It may
        close a monitor before its socket, which blocks the I/O thread of all clients for ever."""

    def run_alone[Result](self, work: Callable[..., Result], *arguments: Any) -> Result:
        """Run ``work``, which takes descriptors, while no other thread starts the context. A signal
        handler or a finalizer may call this in the middle of other such work. ``work`` must not
        switch to another greenlet."""
        if self._lock.is_interrupted():
            return work(*arguments)
        return self._lock.run(work, *arguments)

    def join(self, user: object) -> zmq.SyncContext:
        """Return the context, or raise OSError if there are no descriptors for it. Its first socket
        starts its threads, so call this and open that socket in one ``run_alone``."""
        self._users.add(user)
        if self._context is None:
            check_spare(OF_FIRST_CONNECTION)
            context = zmq.Context()
            # The default would allow only 341 connections.
            context.set(zmq.MAX_SOCKETS, context.get(zmq.SOCKET_LIMIT))
            self._context = self._context or context  # a signal handler may have been quicker
        return self._context

    def leave(self, user: object) -> None:
        """Forget a user that has closed all its sockets, and end the context if it was the last."""
        if user in self._users and (unused := self.run_alone(self._remove, user)):
            unused.destroy(0)  # not term(), which blocks forever if a socket is still open

    def _remove(self, user: object) -> zmq.SyncContext | None:
        self._users.discard(user)
        if self._users:
            return None
        unused, self._context = self._context, None
        return unused


_by_pid: dict[int, SharedContext] = {}
"""A fork can neither use nor close what it has inherited, so its parent's entry just stays. The pid
tells them apart, because a server that forks in C need not run Python's fork hooks."""


def shared_context() -> SharedContext:
    """Return the ``SharedContext`` of this process."""
    return _by_pid.get(getpid()) or _by_pid.setdefault(getpid(), SharedContext())
