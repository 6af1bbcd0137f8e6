"""A temporary directory that lasts for months, although the machine cleans /tmp."""

import fcntl
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def locked_directory(prefix: str, parent: str) -> Iterator[str]:
    """Make a directory, and remove it afterwards. Meanwhile hold a lock on it, because
    systemd-tmpfiles leaves a locked directory alone."""
    os.makedirs(parent, 0o700, exist_ok=True)  # the cleaner may have removed Dask's own folder
    with tempfile.TemporaryDirectory(prefix=prefix, dir=parent, ignore_cleanup_errors=True) as path:
        descriptor = os.open(path, os.O_DIRECTORY)
        try:
            with suppress(OSError):  # a network file system may have no locks
                fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
            yield path
        finally:
            os.close(descriptor)
