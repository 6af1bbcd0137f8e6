"""Clean up after a worker process has ended: kill its subprocesses, and remove its temporary
directories.

This code runs in the worker's parent. ``handover.py`` has the values by which it finds the worker's
programs and directories.
"""

import math
import os
import signal
import time
from collections.abc import Callable, Iterable
from contextlib import suppress

from balancer.system.containment import marks
from balancer.system.containment.handover import Handover, read_handover
from balancer.system.containment.temp_dirs import remove_in_steps
from balancer.system.process.process_state import peek_exit_code
from balancer.system.text.printable_text import excerpt, printable_line

CLEAR_INTERVAL_S = 0.005
"""How long to wait before calling ``clear`` again, after it has returned False."""
WAIT_S_MAX = 5.0
"""The longest time to wait for the killed programs of a worker to end. One may be stuck in the
kernel, as on a lost network drive, and must not delay the worker's replacement for ever."""
REMOVING_S_MAX = 0.02
"""The longest time for which one call of ``clear`` removes files. The supervisor's event loop is
blocked meanwhile, so a large directory is removed in several calls."""
_EXIT_ON_EXCEPTION = 1
"""Python's exit code after an exception, such as one from the handler's ``close()``."""


class Leftovers:
    """Cleans up the programs and the temporary directories that one worker process leaves
    behind."""

    def __init__(self, handover: Handover, log: Callable[[str], None] = lambda _: None) -> None:
        self.handover = handover
        self.is_cleared = False
        self._log = log
        self._names: dict[int, str] = {}
        self._stop_signal: int | None = None
        self._has_failed = False
        self._dying: set[int] | None = None
        self._wait_ends_at = math.inf
        self._removal = remove_in_steps(handover.temp_prefix)

    def note_stop(self, signal_number: int) -> None:
        """Note that the worker was asked to stop with this signal. If it then exits normally,
        ``clear`` does not kill its programs, so those that have left its process group keep
        running."""
        self._stop_signal = signal_number

    def note_failure(self) -> None:
        """Note that the worker is ended because something is wrong, whatever its exit code."""
        self._has_failed = True

    def note_programs(self, worker_pid: int | None) -> None:
        """Record the names of the worker's programs before they are killed, so that ``clear`` can
        log them. Their command lines are not recorded, because arguments may contain secrets."""
        mark = self.handover.mark
        if worker_pid is None or mark == marks.NO_MARK:
            return
        exit_code = peek_exit_code(worker_pid)
        if exit_code is None:
            programs = set(marks.programs_of(worker_pid, mark))
        elif self._has_stopped(exit_code):
            return  # nothing will be logged, and a search looks at every process of the machine
        elif not (programs := marks.programs_left_by(worker_pid, mark)):
            self._dying = set()  # ``clear`` need not search again
        for pid in sorted(programs):
            with suppress(OSError), open(f"/proc/{pid}/comm", errors="replace") as file:
                if marks.still_runs(pid, mark):
                    self._names[pid] = f"{printable_line(file.read().strip())} (pid {pid})"

    def clear(self, exit_code: int) -> bool:
        """Kill the programs of the ended worker, unless it has stopped as it was asked to, and then
        remove its directories. Return False while that is not finished; then call this again."""
        mark = self.handover.mark
        if self._dying is None:
            self._dying = set() if self._has_stopped(exit_code) else marks.kill_all_marked(mark)
            self._wait_ends_at = time.monotonic() + WAIT_S_MAX
        if self._names and not self._has_stopped(exit_code):
            names = excerpt(", ".join(self._names.values()), characters_max=2000)
            self._log(f"subprocesses killed with the worker: {names}")
        self._names.clear()
        self._dying = {pid for pid in self._dying if marks.still_runs(pid, mark)}
        if not self.is_cleared and (not self._dying or time.monotonic() > self._wait_ends_at):
            pauses_at = time.monotonic() + REMOVING_S_MAX
            self.is_cleared = all(time.monotonic() < pauses_at for _ in self._removal)
        return self.is_cleared

    def _has_stopped(self, exit_code: int) -> bool:
        """Return True if the worker was asked to stop and has done so. Death by the stop signal
        counts, too, because a worker that still loads its handler does not catch that signal yet.
        """
        if self._has_failed or self._stop_signal is None:
            return False
        return exit_code in (0, _EXIT_ON_EXCEPTION, -self._stop_signal)


def clear_after_killed_launcher(handover_texts: Iterable[str]) -> None:
    """Clean up after the workers of an earlier launcher, which was killed before it could do so.
    ``handover_texts`` are the handovers that it had saved. Return when the cleanup is done."""
    handovers = filter(None, map(read_handover, handover_texts))
    # Skip a worker whose mark this process has: that worker has started this launcher. Its mark is
    # then also on the shell or the script that waits for this launcher, which must not be killed.
    left = [Leftovers(one) for one in handovers if not marks.has_mark(os.getpid(), one.mark)]
    while left := [one for one in left if not one.clear(-signal.SIGKILL)]:
        time.sleep(CLEAR_INTERVAL_S)
