"""Keep other threads from forking while a ``Cluster`` starts its launcher.

During that start, this process briefly holds the launcher's ends of the pipes and the socket
between the two. A child that is forked at that moment would inherit those ends. We wait for them to
close, so the cluster's start or stop would take as long as that child lives.
"""

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

WAIT_S_MAX = 2.0
"""The longest time for which a fork waits for a launcher's start, or a start for a fork. An endless
wait could deadlock, because either thread may hold a lock of another library that the other thread
needs."""
_lock = threading.RLock()


@contextmanager
def without_forks() -> Iterator[None]:
    """Let the forks of other threads wait until the end of the block."""
    try:
        _acquire()
        yield
    finally:
        _release()


def _acquire() -> None:
    _lock.acquire(timeout=WAIT_S_MAX)


def _release() -> None:
    with suppress(RuntimeError):  # this thread did not get the lock in time
        _lock.release()


def _renew() -> None:
    global _lock
    _lock = threading.RLock()


os.register_at_fork(before=_acquire, after_in_parent=_release, after_in_child=_renew)
