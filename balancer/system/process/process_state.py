"""Find out how a process has ended, whether it is frozen, what it has started, and its memory."""

import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

_FROM_OUTSIDE = {signal.SIGKILL, signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT}


def is_crash(exit_code: int) -> bool:
    """Return True if a process has ended by itself, and not by a signal that others send."""
    return -exit_code not in _FROM_OUTSIDE


def exit_cause(exit_code: int) -> str:
    """Describe an exit code in words, such as "killed by SIGKILL". A negative code is a signal."""
    if exit_code >= 0:
        return f"exited with code {exit_code}"
    with suppress(ValueError):
        return f"killed by {signal.Signals(-exit_code).name}"
    return f"killed by signal {-exit_code}"


def peek_exit_code(pid: int) -> int | None:
    """Return the exit code of a child that has ended, without reaping it. Return None for any other
    process. Linux only."""
    with suppress(ChildProcessError):
        if found := os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            return found.si_status if found.si_code == os.CLD_EXITED else -found.si_status
    return None


def read_proc(pid: int, name: str) -> bytes:
    """Return the content of /proc/PID/NAME. It is empty if the process has ended, if the file may
    not be read, and on other systems than Linux."""
    with suppress(OSError), open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
        return file.read()
    return b""


def stat_fields(pid: int) -> list[bytes]:
    """Return the fields of /proc/PID/stat after the name, from the state on (proc_pid_stat(5))."""
    return read_proc(pid, "stat").rpartition(b") ")[2].split()


def is_frozen(pid: int) -> bool:
    """Return True if a signal or a debugger has stopped the process. Linux only."""
    return stat_fields(pid)[:1] in ([b"T"], [b"t"])


def can_tell_frozen() -> bool:
    """Return True if ``is_frozen`` works on this system."""
    return bool(stat_fields(os.getpid()))


def descendants(pid: int) -> Iterator[int]:
    """Yield the pids of the process's children, their children and so on. Linux only."""
    with suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            for child in map(int, read_proc(pid, f"task/{thread}/children").split()):
                yield from (child, *descendants(child))


class MemoryUse(NamedTuple):
    """The resident memory of a process, in two parts."""

    own_bytes: int
    """The size of the pages that no other process uses."""
    shared_bytes: int
    """The size of the pages that another process uses too, such as shared libraries and memory that
    has not been written to since a fork.
    """


def memory_use(pid: int) -> MemoryUse | None:
    """Return the memory of a process, or None if it has ended or the system is not Linux.

    This is slow: the kernel visits every page, which takes 10 to 25 ms for each GiB.
    """
    lines = read_proc(pid, "smaps_rollup").splitlines()
    own_kib, shared_kib = (
        sum(int(line.split()[1]) for line in lines if line.startswith(prefix))
        for prefix in (b"Private_", b"Shared_")
    )
    return MemoryUse(own_kib * 1024, shared_kib * 1024) if lines else None
