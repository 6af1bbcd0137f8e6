"""Starting a process for a test, and looking at processes from outside.

It does without psutil, because the tests of a failover must run with only pytest.
"""

import fcntl
import os
import subprocess
import sys
import termios
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

PROJECT = Path(__file__).resolve().parents[2]


@contextmanager
def running(command: Sequence[str | Path], **options: Any) -> Iterator[subprocess.Popen[Any]]:
    """Run a command for the length of the block, then kill it. The options are ``Popen``'s."""
    with subprocess.Popen(command, **{"cwd": PROJECT, **options}) as process:
        try:
            yield process
        finally:
            process.kill()


def python_path(*folders: str | Path) -> str:
    """Return a ``PYTHONPATH`` that begins with the folders. It keeps the test's own value, through
    which the processes of a system test get their raised limits."""
    return os.pathsep.join(filter(None, [*map(str, folders), os.environ.get("PYTHONPATH")]))


def process_tree(pid: int) -> set[int]:
    """The process and everything that descends from it at this moment."""
    parents, tree = _parents(), {pid}
    while children := {child for child, parent in parents.items() if parent in tree} - tree:
        tree |= children
    return tree


def is_alive(pid: int) -> bool:
    """Whether the process runs: a zombie does not."""
    return _state(pid) not in ("", "Z", "X")


def is_gvisor() -> bool:
    """Return True under gVisor, which always names the same kernel."""
    return os.uname().version == "#1 SMP Sun Jan 10 15:06:54 PST 2016"


def is_sleeping(pid: int) -> bool:
    """Return True if the process waits for something, and does not want a processor."""
    return _state(pid) in ("S", "I")


def is_stopped(pid: int) -> bool:
    """Return True if a signal has stopped the process."""
    return _state(pid) == "T"


def descriptors() -> int:
    """Return the number of descriptors that this process has open."""
    return len(os.listdir("/dev/fd"))


def take_terminal() -> None:
    """Make stdin the controlling terminal, so that Ctrl-C becomes a signal. It is a ``preexec_fn``
    for a process with a new session."""
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)


def _state(pid: int) -> str:
    """Return the letter for the state of the process, as in ps(1). It is empty for no process."""
    if sys.platform == "linux":
        return _status_fields(pid)[0]
    command = ["ps", "-o", "state=", "-p", str(pid)]
    return subprocess.run(command, capture_output=True, text=True).stdout.strip()[:1]


def _parents() -> dict[int, int]:
    """Return the pid of each process's parent."""
    if sys.platform == "linux":
        pids = map(int, filter(str.isdigit, os.listdir("/proc")))
        return {pid: int(_status_fields(pid)[1]) for pid in pids}
    with subprocess.Popen(["ps", "-A", "-o", "pid=", "-o", "ppid="], stdout=subprocess.PIPE) as ps:
        parents = dict(map(int, line.split()) for line in ps.stdout)
    parents.pop(ps.pid, None)
    return parents


def _status_fields(pid: int) -> list[str]:
    """Return the fields of /proc/PID/stat that follow the name: the state, the parent, and more."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            return file.read().rpartition(b")")[2].decode().split()
    except OSError:
        return ["", "0"]
