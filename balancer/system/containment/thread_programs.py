"""Recognize the subprocesses that a worker has started from a thread other than its main thread.

To end a hung handler, the worker raises an exception in its main thread so that ``finally`` blocks
run, and the subprocesses of that thread are killed. The subprocesses of other threads must stay
alive meanwhile. Those threads get no exception, so they would mistake the death of a subprocess for
its normal end, and go on with incomplete output.
"""

from contextlib import suppress

from balancer.system.process.process_state import stat_fields


def is_of_other_thread(pid: int, worker_pid: int) -> bool:
    """Return True if the process descends from a thread of the worker other than the main one."""
    # If the process is an orphan, the walk up its ancestors never meets the worker. It ends with an
    # error at pid 0, which has no entry in /proc, and the result is False.
    with suppress(OSError, IndexError):
        while (parent := int(stat_fields(pid)[1])) != worker_pid:
            pid = parent
        # This file lists the children of the main thread, but some kernels lack it. ``open`` then
        # raises OSError, and the result is False. The helper ``read_proc`` would return empty
        # content instead, and every subprocess would seem to belong to another thread.
        with open(f"/proc/{worker_pid}/task/{worker_pid}/children", "rb") as file:
            return pid not in map(int, file.read().split())
    return False
