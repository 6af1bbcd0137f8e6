"""Follow the path of the working directory when a deploy replaces the directory at that path.

The system ties a process to a directory, not to its path. The process stays in a directory that was
renamed or deleted, and so do the children that it starts.

While nothing exists at the path, running workers keep serving, and the start of a dead worker is
retried. With ``--reload``, a new directory at the path causes a reload, as a saved file does.
"""

import contextlib
import os


class WorkingDirectory:
    """The path of the working directory at the start."""

    def __init__(self) -> None:
        self.path = os.curdir
        with contextlib.suppress(OSError):  # the directory may have been deleted already
            self.path = os.getcwd()

    def follow(self) -> bool:
        """Change to the directory that is now at ``path``, and return True if that is a different
        directory. If there is no directory at ``path``, stay in the old one and return False.
        """
        with contextlib.suppress(OSError):
            if not os.path.samefile(self.path, os.curdir):
                os.chdir(self.path)
                return True
        return False

    @property
    def current_path(self) -> str:
        """The current path of this process's working directory, or ``path`` if that directory was
        deleted.
        """
        try:
            return os.getcwd()
        except OSError:
            return self.path
