"""Follow the symbolic link through which the cluster was started, such as ``current -> release-7``.

The system keeps only the real working directory of a process, so a moved link has no effect on it.
"""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple


class Release(NamedTuple):
    """The working directory and the Python interpreter of one deployed version of the project."""

    directory: str
    executable: str


class DeploySymlink:
    """The symbolic link, such as ``current``, that led to the working directory at the start.

    Without such a link, it changes nothing.
    """

    def __init__(self) -> None:
        self._link = next(filter(_is_link_to_working_directory, _paths_of_the_start()), None)
        self._first_directory = os.getcwd() if self._link else ""

    def target(self) -> Release | None:
        """Return the deployed version that the symbolic link points to now, or None."""
        if self._link is None or not os.path.isdir(self._link):
            return None
        # With real paths, a worker's later imports stay in its release when the link moves again.
        directory, executable = os.path.realpath(self._link), Path(sys.executable)
        for start in (self._link, self._first_directory):
            if executable.is_relative_to(start):
                own = directory / executable.relative_to(start)
                if os.path.exists(own):
                    return Release(directory, str(own))
        return Release(directory, sys.executable)

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Change the working directory to the link's target for the block, if that is possible. The
        launcher does not stay there, because a relative ipc address must keep its meaning."""
        with contextlib.ExitStack() as stack:
            if self._link is not None:
                with contextlib.suppress(OSError):
                    before = os.open(".", os.O_RDONLY)  # it has no path if it was deleted
                    stack.callback(os.close, before)
                    os.chdir(self._link)
                    stack.callback(os.fchdir, before)
            yield


def _paths_of_the_start() -> Iterator[Path]:
    """Yield paths that may show the symbolic link to the working directory. A shell sets PWD. A
    service manager may not, but its command often has a path through the link."""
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
