"""Check the memory of all workers that have a ``memory_limit``, at intervals.

A worker's memory includes the processes that it has started. They are found by the worker's mark.
The machine's processes are listed once for all workers.
"""

import time
from collections import defaultdict
from collections.abc import Callable
from functools import cache

from balancer.system.containment.marks import all_pids, marks_of
from balancer.system.process.event_loop import Loop, ResettableTimer

CHECK_INTERVAL_S = 0.1
PAUSE_FACTOR = 2
"""The pause after a round of checks is at least this many times the processor time that the round
took, so that slow checks leave the event loop time for its other work."""

Check = Callable[[set[int]], None]
"""A function that checks the memory of one worker. It gets the pids of the processes that have the
worker's mark, except those that are new since the previous check."""


class MemoryWatch:
    """Calls the check of each watched worker at intervals. While none is watched, no timer runs."""

    def __init__(self, loop: Loop) -> None:
        self._timer = ResettableTimer(loop)
        self._checks: dict[Check, int] = {}

    def add(self, check: Check, mark: int) -> None:
        if not self._checks:
            self._processes = MarkedProcesses()
            self._timer.set(CHECK_INTERVAL_S, self._check_all)
        self._checks[check] = mark

    def discard(self, check: Check) -> None:
        self._checks.pop(check, None)
        if not self._checks:
            self._timer.cancel()

    def _check_all(self) -> None:
        before_s = time.thread_time()
        marked = self._processes.by_mark()
        for check, mark in list(self._checks.items()):
            check(marked[mark])
        if self._checks:
            pause_s = PAUSE_FACTOR * (time.thread_time() - before_s)
            self._timer.set(max(CHECK_INTERVAL_S, pause_s), self._check_all)


class MarkedProcesses:
    def __init__(self) -> None:
        self._pids: set[int] = set()
        self._marks: dict[int, list[int]] = {}
        """The marks of each process, by pid. They are read only once for each process, because a
        machine may have thousands of processes."""

    def by_mark(self) -> defaultdict[int, set[int]]:
        """Return the pids of the marked processes, by mark.

        A process that has appeared since the previous check is left out. It may be between vfork
        and exec, where it shows all the memory of its parent as its own.
        """
        pids = all_pids()
        known = self._marks
        self._marks = {
            pid: known[pid] if pid in known else marks_of(pid) or [] for pid in pids & self._pids
        }
        self._pids = pids
        marked = defaultdict[int, set[int]](set)
        for pid, marks in self._marks.items():
            for mark in marks:
                marked[mark].add(pid)
        return marked


@cache
def memory_watch_of(loop: Loop) -> MemoryWatch:
    return MemoryWatch(loop)
