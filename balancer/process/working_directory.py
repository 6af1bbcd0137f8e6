"""Follow the path of the working directory, when a deploy replaces the directory there.

The system ties a process to a directory, not to its path. The process stays in a directory that was
renamed or deleted, and so do the children that it starts.

While the path is missing, running workers keep serving, and a dead one keeps trying to start. With
``--reload``, a new directory counts as a save.
"""

import contextlib
import os


class WorkingDirectory:
    """The path of the working directory at the start."""

    def __init__(self) -> None:
        self.path = os.curdir
        with contextlib.suppress(OSError):  # it was deleted already
            self.path = os.getcwd()

    def follow(self) -> bool:
        """Enter the directory that has the path now. Return True if that is another one. While
        there is none, stay in the old one."""
        with contextlib.suppress(OSError):
            if not os.path.samefile(self.path, os.curdir):
                os.chdir(self.path)
                return True
        return False

    @property
    def current_path(self) -> str:
        """The path of the directory that this process is in, or the first path if it is deleted."""
        try:
            return os.getcwd()
        except OSError:
            return self.path
