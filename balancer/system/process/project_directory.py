"""Follow a deploy that replaces the project's directory, or moves a symbolic link to it.

The system ties a process to a directory, not to its path. The process stays in a directory that was
renamed or deleted, and so do the children that it starts.

In the middle of a deploy, the project's path may not exist. During that time, running workers keep
serving, and the start of a dead worker is retried. With ``--reload``, a new directory at the path
causes a reload, as a saved file does.
"""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple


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


# --- a symbolic link, such as current -> release-7 ------------------------------------------------
# A deploy points that link at a new release. The system remembers only the real working directory
# of a process, not the link that led there. Without the code below, new workers would therefore
# still start in the old release.


class Release(NamedTuple):
    """The working directory and the Python interpreter of one deployed version of the project."""

    directory: str
    executable: str


class DeploySymlink:
    """The symbolic link, such as ``current``, that led to the working directory at the start.

    If the cluster was not started through such a link, ``target`` returns None and ``entered`` does
    nothing.
    """

    def __init__(self) -> None:
        self.link = next(filter(_is_link_to_working_directory, _paths_of_the_start()), None)
        self._first_directory = os.getcwd() if self.link else ""

    def target(self) -> Release | None:
        """Return the deployed version that the symbolic link points to now. Return None if there is
        no link, or if it leads to no directory.
        """
        if self.link is None or not os.path.isdir(self.link):
            return None
        # Resolve the link. A worker that imports a module later then still gets it from its own
        # release, even if another deploy has moved the link meanwhile.
        directory, executable = os.path.realpath(self.link), Path(sys.executable)
        for start in (self.link, self._first_directory):
            if executable.is_relative_to(start):
                own = directory / executable.relative_to(start)
                if os.path.exists(own):
                    return Release(directory, str(own))
        return Release(directory, sys.executable)

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Change the working directory to the link's target during the block, if that is possible.

        The launcher returns to its old directory afterwards, because a relative ipc address must
        keep referring to the same file.
        """
        with contextlib.ExitStack() as stack:
            if self.link is not None:
                with contextlib.suppress(OSError):
                    # Remember the old directory by a descriptor: if it was deleted, it has no path.
                    before = os.open(".", os.O_RDONLY)
                    stack.callback(os.close, before)
                    os.chdir(self.link)
                    stack.callback(os.fchdir, before)
            yield


def _paths_of_the_start() -> Iterator[Path]:
    """Yield the paths that may be the symbolic link through which the cluster was started.

    A shell keeps that link in PWD. A service manager may not set PWD, but the command that it runs
    often contains a path that leads through the link.
    """
    arguments = [argument.removeprefix("--config=") for argument in sys.argv]
    variables = [os.environ.get(name, "") for name in ("PWD", "CLUSTER_CONFIG", "PYTHONPATH")]
    for text in (*variables, sys.executable, *arguments):
        for path in map(Path, filter(os.path.isabs, text.split(os.pathsep))):
            yield from (path, *path.parents)


def _is_link_to_working_directory(path: Path) -> bool:
    try:
        return path.samefile(".") and path != path.resolve()
    except OSError:
        return False
