"""A directory for sockets from which pickled data is read."""

import os
import stat
from pathlib import Path

from balancer.control.runtime_directory import parent_of_sockets


def new_private_path(prefix: str) -> Path:
    """Return a path at which only our user and root can replace a directory. Nothing is there yet.

    Raise PermissionError if that is impossible. Another user who could put a directory in its
    place could have this process run any code.
    """
    path = parent_of_sockets() / f"{prefix}{os.urandom(5).hex()}"
    for parent in path.parents:
        if is_replaceable_in(parent):
            raise PermissionError(
                f"other users can replace what lies in {parent}: take the right to write there "
                "from them, or set its sticky bit"
            )
    return path


def is_replaceable_in(parent: Path) -> bool:
    """Return True if other users than root could rename or remove our files in this directory."""
    status = parent.stat()
    is_writable = status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
    is_sticky = status.st_mode & stat.S_ISVTX
    return status.st_uid not in (0, os.getuid()) or bool(is_writable and not is_sticky)
