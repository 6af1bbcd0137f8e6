"""The lock that keeps a second program from running a journal's inputs. Readers do not need it.

It is a POSIX lock on the file ``JOURNAL-lock``. Such a lock ends with its process, and no forked
worker inherits it. The maps of one process share it, so a notebook never locks itself out.
"""

import fcntl
import os
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from balancer.maps.journal.database import JournalError

_descriptors: dict[str, int] = {}
_users: Counter[str] = Counter()
_guard = threading.RLock()
os.register_at_fork(after_in_child=_users.clear)


@contextmanager
def locked(journal: str) -> Iterator[None]:
    """Hold the lock. Raise JournalError if another process has it."""
    path, pid = _path_for(journal), os.getpid()
    with _guard:
        if not _users[path]:
            _descriptors[path] = _acquire(path, journal)
        _users[path] += 1
    try:
        yield
    finally:
        if os.getpid() == pid:
            _release(path)


def _acquire(path: str, journal: str) -> int:
    while True:
        descriptor = os.open(path, os.O_CREAT | os.O_RDWR, 0o600)
        try:
            fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError, PermissionError:
            os.close(descriptor)
            text = f"another run has the journal {journal} open: wait for its end, or stop it"
            raise JournalError(text) from None
        if os.fstat(descriptor).st_nlink:  # Otherwise its last holder has just removed it.
            return descriptor
        os.close(descriptor)


def _release(path: str) -> None:
    with _guard:
        _users[path] -= 1
        if not _users[path]:
            with suppress(OSError):
                os.unlink(path)
            os.close(_descriptors.pop(path))


def is_held(journal: str) -> bool:
    """Return True if another process has the lock. This process must not have it, because closing
    any descriptor of the file would release it."""
    with suppress(FileNotFoundError, PermissionError), open(_path_for(journal), "rb") as file:
        try:
            os.lockf(file.fileno(), os.F_TEST, 0)
        except BlockingIOError, PermissionError:
            return True
    return False


def _path_for(journal: str) -> str:
    return f"{os.path.realpath(journal)}-lock"
