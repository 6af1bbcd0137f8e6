"""Keep other threads from forking while a launcher is started.

A child that is forked at that moment inherits the launcher's ends of its pipes and its socket. We
wait for these ends to close, so the cluster's start or stop would take as long as that child lives.
"""

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

WAIT_S_MAX = 2.0
"""How long a fork waits for a start, or a start for a fork. Either may hold a lock of another
library that the other needs."""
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
