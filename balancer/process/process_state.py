"""Find out how a process has ended, whether it is frozen, and which processes it has started."""

import os
import signal
from collections.abc import Iterator
from contextlib import suppress


def exit_cause(exit_code: int) -> str:
    """Describe an exit code in words, such as "killed by SIGKILL". A negative code is a signal."""
    if exit_code >= 0:
        return f"exited with code {exit_code}"
    with suppress(ValueError):
        return f"killed by {signal.Signals(-exit_code).name}"
    return f"killed by signal {-exit_code}"


def is_frozen(pid: int) -> bool:
    """Return True if a signal or a debugger has stopped the process. Linux only."""
    with suppress(OSError), open(f"/proc/{pid}/stat", "rb") as file:
        return file.read().rpartition(b") ")[2][:1] in (b"T", b"t")
    return False


def descendants(pid: int) -> Iterator[int]:
    """Yield the pids of the process's children, their children and so on. Linux only."""
    with suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(OSError), open(f"/proc/{pid}/task/{thread}/children") as file:
                for child in map(int, file.read().split()):
                    yield from (child, *descendants(child))
