"""Recognize the programs that a worker has started outside its main thread.

They must live while the handler unwinds. Only the main thread gets the exception, so another thread
would take the death of its program for a normal end, and go on with half an output.
"""

from contextlib import suppress


def is_of_other_thread(pid: int, worker_pid: int) -> bool:
    """Return True if the process descends from a thread of the worker other than the main one."""
    with suppress(OSError, IndexError):  # an orphan's ancestors end at pid 0, which has no entry
        while (parent := int(_read(f"{pid}/stat").rpartition(b") ")[2].split()[1])) != worker_pid:
            pid = parent
        return pid not in map(int, _read(f"{worker_pid}/task/{worker_pid}/children").split())
    return False


def _read(path: str) -> bytes:
    with open(f"/proc/{path}", "rb") as file:
        return file.read()
