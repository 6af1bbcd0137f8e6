"""A temporary directory that is protected from the system's periodic cleaning of /tmp, because it
may be needed for months."""

import fcntl
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def locked_directory(prefix: str, parent: str) -> Iterator[str]:
    """Make a directory, and remove it afterwards. Meanwhile hold a lock on it, because
    systemd-tmpfiles leaves a locked directory alone."""
    # The parent may be Dask's own temporary folder, which systemd-tmpfiles may have removed.
    os.makedirs(parent, 0o700, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=prefix, dir=parent, ignore_cleanup_errors=True) as path:
        descriptor = os.open(path, os.O_DIRECTORY)
        try:
            with suppress(OSError):  # a network file system may have no locks
                fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
            yield path
        finally:
            os.close(descriptor)
