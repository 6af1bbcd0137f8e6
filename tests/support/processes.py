"""Starting a process for a test, and looking at processes from outside."""

import fcntl
import subprocess
import sys
import termios
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import psutil

PROJECT = Path(__file__).resolve().parents[2]


@contextmanager
def running(command: Sequence[str | Path], **options: Any) -> Iterator[subprocess.Popen[Any]]:
    """Run a command for the length of the block, then kill it. The options are ``Popen``'s."""
    with subprocess.Popen(command, **{"cwd": PROJECT, **options}) as process:
        try:
            yield process
        finally:
            process.kill()


def process_tree(pid: int) -> set[int]:
    """The process and everything that descends from it at this moment."""
    try:
        return {pid, *(child.pid for child in psutil.Process(pid).children(recursive=True))}
    except psutil.NoSuchProcess:
        return {pid}


def is_alive(pid: int) -> bool:
    """Whether the process runs: a zombie does not."""
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def is_sleeping(pid: int) -> bool:
    """Return True if the process waits for something, and does not want a processor."""
    if sys.platform == "darwin":  # there, psutil may report a process that waits as running
        state = subprocess.check_output(["ps", "-o", "state=", "-p", str(pid)], text=True)
        return state.lstrip().startswith(("S", "I"))
    return psutil.Process(pid).status() == psutil.STATUS_SLEEPING


def descriptors() -> int:
    """Return the number of descriptors that this process has open."""
    return psutil.Process().num_fds()


def take_terminal() -> None:
    """Make stdin the controlling terminal, so that Ctrl-C becomes a signal. It is a ``preexec_fn``
    for a process with a new session."""
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
