"""End one worker process, and with it all that its requests have started.

===========  =======================================================================================
``stop``     It finishes its requests. Only its process group ends with it.
``end``      It writes its stack and dies, or first gets UNWIND_S for its ``finally`` blocks.
``kill``     It dies at once.
===========  =======================================================================================

Unless it has stopped as it was asked to, all its programs are killed after its death
(``leftovers.py``). They are not killed before a worker that may not unwind, because its handler
would notice that, and go on to its ``finally``.
"""

import sys
from collections.abc import Callable

from balancer.containment.handover import UNWIND_SIGNAL, Handover
from balancer.containment.leftovers import Leftovers
from balancer.containment.marks import all_pids, has_mark, kill_if_marked
from balancer.containment.memory import MemoryMeter
from balancer.containment.memory_watch import memory_watch_of
from balancer.containment.stacks import own_stack
from balancer.process.child_process import Process
from balancer.process.event_loop import Loop
from balancer.text.units import format_size_bytes

UNWIND_S = 1.0
ABORT_GRACE_S = 0.5
"""Time that a worker gets to write its stack, before it is killed."""
MEMORY_GRACE_S = 0.1
"""The same above the memory limit, where the worker may go on growing."""
WRITTEN_LINES_MAX = 20_000
NO_MEMORY_LIMIT = "" if sys.platform == "linux" else "memory_limit needs Linux: it has no effect"
"""A warning for the log, on a system where memory cannot be measured."""


class Containment:
    """The limits of one worker process, and the ways to end it.

    Start the process with ``variables`` and ``on_stack_line``, then call ``attach``.
    """

    def __init__(self, loop: Loop, handover: Handover, on_output: Callable[[str], None]) -> None:
        """``on_output`` gets the stack of a crash, which no supervisor has asked for."""
        self.variables = handover.variables
        self.is_ending = False
        """True after ``end``."""
        self._loop = loop
        self._mark = handover.mark
        self._leftovers = Leftovers(handover)
        self._on_output = on_output
        self._written: list[str] = []
        self._memory_check: Callable[[set[int]], None] | None = None

    def attach(self, process: Process, on_exit: Callable[[], None]) -> None:
        """Call ``on_exit`` when the process has ended. Start no successor before ``clear``."""

        def on_own_exit() -> None:
            self._stop_measuring()
            self.clear()
            on_exit()

        self._process = process
        self._loop.on_exit(process, on_own_exit)

    def on_stack_line(self, line: str) -> None:
        if not self.is_ending:
            self._on_output(line)
        elif len(self._written) < WRITTEN_LINES_MAX:
            self._written.append(line)

    @property
    def stack(self) -> list[str]:
        """Where the user's code was at ``end``. It is complete when the process has ended."""
        return own_stack(self._written)

    # --- the end ----------------------------------------------------------------------------------

    def stop(self, signal_number: int) -> None:
        """Send the signal on which the worker finishes its requests and exits."""
        self._leftovers.note_stop(signal_number)
        self._process.signal(signal_number)

    def end(self, *, may_unwind: bool, grace_s: float = ABORT_GRACE_S) -> None:
        """Have the worker write its stack and end. Kill it if it does not."""
        self._leftovers.note_failure()
        if not self.is_ending:
            self.is_ending = True
            if may_unwind:
                self._unwind()
            else:
                self._process.abort()
        self._loop.after(UNWIND_S if may_unwind else grace_s, self.kill)

    def _unwind(self) -> None:
        """Send the signal, and kill the worker's programs, because a handler that waits for one in
        C code, as in ``os.system``, cannot react before. The signal comes first, so that the
        handler gets its exception before it can act on the death of a program."""
        # Programs that a ``finally`` starts are not in this list, and have the whole time.
        programs = [pid for pid in all_pids() - {self._process.pid} if has_mark(pid, self._mark)]
        self._process.signal(UNWIND_SIGNAL)
        for pid in programs:
            kill_if_marked(pid, self._mark)

    def kill(self) -> None:
        self._leftovers.note_failure()
        self._process.kill_group()

    def clear(self) -> bool:
        """Clear away what the ended process has left. Return False if that is not finished; then
        call this again after CLEAR_INTERVAL_S."""
        return self._leftovers.clear(self._process.exit_code or 0)

    @property
    def is_cleared(self) -> bool:
        return self._leftovers.is_cleared

    # --- the memory limit -------------------------------------------------------------------------

    def limit_memory(self, limit_bytes: int | None, on_exceeded: Callable[[str], None]) -> None:
        """End the worker when it passes the limit, if there is one. ``on_exceeded`` gets the reason
        just before, unless the worker is ending already. This replaces an earlier limit."""
        self._stop_measuring()
        if limit_bytes is None or NO_MEMORY_LIMIT:
            return
        meter = MemoryMeter(limit_bytes)

        def check(marked: set[int]) -> None:
            pid = self._process.pid
            if pid is None:
                return  # it waits for its template
            used_bytes = meter.bytes_if_above(pid, marked - {pid}, self._process.inherited_bytes)
            if used_bytes is not None:
                self._stop_measuring()
                if not self.is_ending:
                    used, limit = (
                        f"{used_bytes / (1 << 20):.0f} MiB",
                        format_size_bytes(limit_bytes),
                    )
                    on_exceeded(f"{used} of memory are above memory_limit ({limit})")
                self.end(may_unwind=False, grace_s=MEMORY_GRACE_S)

        self._memory_check = check
        memory_watch_of(self._loop).add(check, self._mark)

    def _stop_measuring(self) -> None:
        if self._memory_check is not None:
            memory_watch_of(self._loop).discard(self._memory_check)
            self._memory_check = None
