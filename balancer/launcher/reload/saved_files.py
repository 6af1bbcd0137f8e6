"""Report saved Python files to the launcher, which starts this module as a process of its own.

The launcher cannot watch files itself: ``watchfiles`` blocks its caller and loads asyncio.
"""

import contextlib
import os
import selectors
import sys
import sysconfig
import time
from collections.abc import Iterable, Iterator, Sequence
from importlib.util import cache_from_source
from pathlib import Path

from watchfiles import PythonFilter, watch

from balancer.control.channel import Channel, Message
from balancer.process import parent_death

QUIET_MS = 50
"""Files that are saved with shorter pauses than this are reported together."""
WAIT_MAX_MS = 400
"""Saved files are reported after this time at the latest, even if files keep changing, for example
because a handler writes them.
"""
STARTED_AFTER_MS = 100
"""The timeout of ``watchfiles.watch``. That function does not say when it has begun to watch, so
its first timeout is taken as the sign that it has.
"""


class SourceFilter(PythonFilter):
    """The filter for watched files: Python files, but no installed packages, caches or backups."""

    ignore_dirs = (*PythonFilter.ignore_dirs, "site-packages")


def source_folders(project: Path, import_path: Sequence[str]) -> list[Path]:
    """Return the folders to watch: the project's, and those in ``import_path`` that hold neither
    installed packages nor the standard library. Leave out a folder that lies inside another one of
    the result.
    """
    names = ("stdlib", "platstdlib", "purelib", "platlib")
    installed = {Path(sysconfig.get_path(name)).resolve() for name in names}
    installed.add(Path(__file__).resolve().parents[3])  # the folder that holds ``balancer``
    found = {Path(folder).resolve() for folder in import_path if os.path.isdir(folder)}
    own = {folder for folder in found if not installed & {folder, *folder.parents}}
    own = {folder for folder in own if not {"site-packages", "dist-packages"} & {*folder.parts}}
    own.add(project)
    return sorted(folder for folder in own if own.isdisjoint(folder.parents))


def reports(project: Path, folders: Sequence[Path]) -> Iterator[Message | None]:
    """Watch the folders, and yield the messages for the launcher: one when watching has begun, then
    one for each group of saved files. In between, yield None several times a second, so that the
    caller can answer the launcher's pings.

    The system keeps watching a folder that is renamed or deleted, not its path. So if a deploy puts
    another folder at a watched path, watching begins again, and the watched folders are reported as
    saved, which causes a reload.
    """
    is_first = True
    while True:
        with contextlib.ExitStack() as stack, contextlib.suppress(FileNotFoundError):
            opened = {path: _keep_open(path, stack) for path in _present(folders)}
            for turn, paths in enumerate(_saved_paths([*opened])):
                if turn == 0 and opened:
                    yield {"op": "watching", "folders": [*map(str, opened)]}
                    paths |= set() if is_first else {*map(str, opened)}
                is_first = False
                if paths:
                    forget_bytecode(paths)
                    names = (path.removeprefix(f"{project}{os.sep}") for path in paths)
                    yield {"op": "saved", "files": sorted(names)}
                yield None
                if _present(folders) != [*opened] or not all(
                    os.path.samestat(status, path.stat()) for path, status in opened.items()
                ):
                    break
        # A folder has changed or is missing. Give a deploy that is under way a moment to finish.
        time.sleep(STARTED_AFTER_MS / 1000)
        yield None


def _present(folders: Sequence[Path]) -> list[Path]:
    return [folder for folder in folders if os.access(folder, os.R_OK)]


def _keep_open(folder: Path, stack: contextlib.ExitStack) -> os.stat_result:
    """Open a folder until ``stack`` is closed, and return its ``stat`` result. While it is open, a
    folder that replaces it cannot get the same inode number, so the two can be told apart.
    """
    descriptor = os.open(folder, os.O_RDONLY)
    stack.callback(os.close, descriptor)
    return os.fstat(descriptor)


def _saved_paths(folders: Sequence[Path]) -> Iterator[set[str]]:
    """Yield each group of saved files, and an empty set several times a second in between."""
    while not folders:
        time.sleep(STARTED_AFTER_MS / 1000)
        yield set()
    for changes in watch(
        *folders,
        watch_filter=SourceFilter(),
        debounce=WAIT_MAX_MS,
        step=QUIET_MS,
        rust_timeout=STARTED_AFTER_MS,
        yield_on_timeout=True,
        ignore_permission_denied=True,
    ):
        yield {path for _, path in changes}


def forget_bytecode(paths: Iterable[str]) -> None:
    """Delete the cached bytecode of these files. Python would reuse it for a file that has the same
    size as before and was saved in the same second."""
    for path in paths:
        with contextlib.suppress(OSError):  # the file may have no cached bytecode
            os.unlink(cache_from_source(path))


def main() -> None:
    """Report saved files until the launcher ends. The arguments are the project's directory and
    the workers' import path."""
    connection = parent_death.attach_to_launcher()
    selector = selectors.DefaultSelector()
    # The launcher sends only pings, so answer each message by sending it back.
    launcher: Channel = Channel(connection, selector, lambda ping: launcher.send(ping), sys.exit)
    project = Path(sys.argv[1])
    try:
        for message in reports(project, source_folders(project, sys.argv[2:] or sys.path)):
            if message is not None:
                launcher.send(message)
            for key, _ in selector.select(0):
                key.data()
    # watchfiles raises either of these types, for example when the system's limit for watched
    # folders is reached.
    except (OSError, RuntimeError) as error:
        launcher.send({"op": "cannot_watch", "error": str(error)})


if __name__ == "__main__":
    main()
