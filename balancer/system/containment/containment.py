"""End one worker process, together with the subprocesses that its requests have started.

This code runs in the worker's parent. There are three ways to end a worker:

- ``stop``: The worker finishes its requests and exits. Subprocesses in its process group are killed
  with it, but those that have left the group keep running.
- ``end``: The worker writes its stack and dies. If it may unwind, an exception is first raised in
  its handler, which then has UNWIND_S seconds to run its ``finally`` blocks.
- ``kill``: The worker dies at once.

The worker's programs are found by its mark (``marks.py``). Unless the worker has stopped as it was
asked to, they are all killed after its death (``leftovers.py``). If the worker may not unwind, its
programs must not be killed while it still lives, because its handler would notice their death and
run its ``finally`` blocks after all.
"""

import sys
from collections import deque
from collections.abc import Callable

from balancer.system.containment import marks
from balancer.system.containment.handover import Handover
from balancer.system.containment.leftovers import Leftovers
from balancer.system.containment.memory import MemoryMeter
from balancer.system.containment.memory_watch import memory_watch_of
from balancer.system.containment.stacks import CrashStack, own_stack, place_in
from balancer.system.containment.thread_programs import is_of_other_thread
from balancer.system.process.child_process import Process
from balancer.system.process.event_loop import Loop
from balancer.system.process.worker_protocol import UNWIND_SIGNAL
from balancer.system.text.units import format_size_bytes

UNWIND_S = 1.0
ABORT_GRACE_S = 0.5
"""Time that a worker gets to write its stack, before it is killed."""
MEMORY_GRACE_S = 0.1
"""Time that a worker above its memory limit gets to write its stack. It is short, because the
worker may go on growing."""
WRITTEN_LINES_MAX = 20_000
NO_MEMORY_LIMIT = "" if sys.platform == "linux" else "memory_limit needs Linux: it has no effect"
"""The warning to log if ``memory_limit`` is set on a system where memory cannot be measured. It is
empty on Linux."""
_shown_c_stacks: deque[list[str]] = deque(maxlen=10)
_unlogged_warning = [f"warning: {marks.NO_MARK_WARNING}"]


class Containment:
    """The memory limit of one worker process, and the ways to end that process.

    Start the process with ``variables`` in its environment, and call ``attach``. The worker writes
    its stack dumps to a pipe; pass each line from that pipe to ``on_stack_line``.
    """

    def __init__(self, loop: Loop, handover: Handover, on_output: Callable[[str], None]) -> None:
        """Prepare for a worker that is about to start. If the worker writes a stack although
        ``end`` was not called, as in a crash, the frames of the user's code go to ``on_output`` at
        once."""
        self.variables = handover.variables
        self.is_ending = False
        """True once ``end`` was called. The stack that the worker then writes is kept in
        ``stack``."""
        self._loop = loop
        self._mark = handover.mark
        self._leftovers = Leftovers(handover, on_output)
        self._on_output = on_output
        self._crash_stack = CrashStack(_shown_c_stacks)
        self._written: list[str] = []
        self._memory_check: Callable[[set[int]], None] | None = None

    def attach(self, process: Process, on_exit: Callable[[], None]) -> None:
        """Watch the started process, and call ``on_exit`` when it has ended. Do not start its
        replacement before ``clear`` has returned True."""

        def on_own_exit() -> None:
            self._stop_measuring()
            self.clear()
            on_exit()

        self._process = process
        process.before_group_kill = lambda: self._leftovers.note_programs(process.pid)
        self._loop.on_exit(process, on_own_exit)
        if self._mark == marks.NO_MARK and sys.platform == "linux" and _unlogged_warning:
            self._on_output(_unlogged_warning.pop())

    def on_stack_line(self, line: str) -> None:
        if not self.is_ending:
            for shown in self._crash_stack.add(line):
                self._on_output(shown)
        elif len(self._written) < WRITTEN_LINES_MAX:
            self._written.append(line)

    @property
    def stack(self) -> list[str]:
        """The lines that show where the user's code was when ``end`` was called. They are complete
        only once the process has ended."""
        return own_stack(self._written)

    @property
    def last_place(self) -> str:
        """The innermost line of the user's code in the stack of a crash or of ``end``, or ""."""
        return place_in(self.stack if self.is_ending else self._crash_stack.crashed_thread)

    # --- the end ----------------------------------------------------------------------------------

    def stop(self, signal_number: int) -> None:
        """Send the signal on which the worker finishes its requests and exits."""
        self._leftovers.note_stop(signal_number)
        self._process.signal(signal_number)

    def end(self, *, may_unwind: bool, grace_s: float = ABORT_GRACE_S) -> None:
        """Have the worker write its stack and exit. Kill it if it still runs after ``grace_s``, or
        after UNWIND_S if it may unwind."""
        self._leftovers.note_failure()
        if not self.is_ending:
            self.is_ending = True
            if may_unwind:
                self._unwind()
            else:
                marks.freeze_programs(self._process.pid or 0, self._mark)
                self._process.abort()
        self._loop.after(UNWIND_S if may_unwind else grace_s, self.kill)

    def _unwind(self) -> None:
        """Send the signal that raises an exception in the handler, and kill the programs that the
        worker's main thread has started.

        A handler that waits for a program in C code, as in ``os.system``, cannot get the exception
        until that program has ended. The signal is sent first, so that the handler gets the
        exception before it can react to the death of a program.
        """
        # List the programs before the signal is sent. A program that a ``finally`` block starts is
        # then not in the list, and may run until UNWIND_S is over.
        own = self._process.pid or 0
        programs = [
            pid for pid in marks.programs_of(own, self._mark) if not is_of_other_thread(pid, own)
        ]
        self._leftovers.note_programs(own)
        self._process.signal(UNWIND_SIGNAL)
        for pid in programs:
            marks.kill_if_marked(pid, self._mark)

    def kill(self) -> None:
        self._leftovers.note_failure()
        self._process.kill_group()

    def clear(self) -> bool:
        """Remove the temporary directories that the ended worker has left, and kill its programs
        unless it has stopped as it was asked to. Return False if that is not finished yet; then
        call this again after CLEAR_INTERVAL_S."""
        return self._leftovers.clear(self._process.exit_code or 0)

    @property
    def is_cleared(self) -> bool:
        return self._leftovers.is_cleared

    # --- the memory limit -------------------------------------------------------------------------

    def limit_memory(self, limit_bytes: int | None, on_exceeded: Callable[[str], None]) -> None:
        """Measure the worker at intervals, and end it when it uses more than ``limit_bytes``.

        ``on_exceeded`` is called with the reason just before, unless the worker is already being
        ended. This limit replaces an earlier one, and None means no limit.
        """
        self._stop_measuring()
        if limit_bytes is None or NO_MEMORY_LIMIT:
            return
        meter = MemoryMeter(limit_bytes)

        def check(marked: set[int]) -> None:
            pid = self._process.pid
            if pid is None:
                # The worker has no process yet. With ``--preload`` it is forked from a process that
                # has loaded the handler, and that fork has not happened yet.
                return
            used_bytes = meter.bytes_if_above(pid, marked - {pid}, self._process.inherited_bytes)
            if used_bytes is not None:
                self._stop_measuring()
                if not self.is_ending:
                    used = f"{used_bytes / (1 << 20):.0f} MiB"
                    limit = format_size_bytes(limit_bytes)
                    on_exceeded(f"it uses {used} of memory, which is above memory_limit ({limit})")
                self.end(may_unwind=False, grace_s=MEMORY_GRACE_S)

        self._memory_check = check
        memory_watch_of(self._loop).add(check, self._mark)

    def _stop_measuring(self) -> None:
        if self._memory_check is not None:
            memory_watch_of(self._loop).discard(self._memory_check)
            self._memory_check = None
