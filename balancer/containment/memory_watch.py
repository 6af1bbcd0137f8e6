"""Check all workers that have a ``memory_limit`` at intervals, with one list of processes."""

import time
from collections import defaultdict
from collections.abc import Callable
from functools import cache

from balancer.containment.marks import all_pids, marks_of
from balancer.process.event_loop import Loop, ResettableTimer

CHECK_INTERVAL_S = 0.1
PAUSE_FACTOR = 2
"""After a long check, the loop has this many times as long for its other work."""

Check = Callable[[set[int]], None]
"""Gets the pids of the processes that have a worker's mark."""


class MemoryWatch:
    """Calls the check of each watched worker. Without any, it does nothing."""

    def __init__(self, loop: Loop) -> None:
        self._timer = ResettableTimer(loop)
        self._checks: dict[Check, int] = {}
        self._pids: set[int] = set()
        self._marks: dict[int, list[int]] = {}
        """By pid. Each process is asked once, because a machine may have thousands."""

    def add(self, check: Check, mark: int) -> None:
        if not self._checks:
            self._pids, self._marks = set(), {}
            self._timer.set(CHECK_INTERVAL_S, self._check_all)
        self._checks[check] = mark

    def discard(self, check: Check) -> None:
        self._checks.pop(check, None)
        if not self._checks:
            self._timer.cancel()

    def _check_all(self) -> None:
        before_s = time.thread_time()
        marked = self._pids_by_mark()
        for check, mark in list(self._checks.items()):
            check(marked[mark])
        if self._checks:
            pause_s = PAUSE_FACTOR * (time.thread_time() - before_s)
            self._timer.set(max(CHECK_INTERVAL_S, pause_s), self._check_all)

    def _pids_by_mark(self) -> defaultdict[int, set[int]]:
        """Return the marked processes that were there at the last check, too. Between vfork and
        exec, a younger one shows all memory of its parent as its own."""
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
