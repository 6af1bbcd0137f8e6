"""An event loop that starts faster than asyncio: file descriptors, timers, signals, children."""

import contextlib
import math
import os
import selectors
import signal
import socket
import time
from collections.abc import Callable
lazy import ctypes

from balancer.system.process.child_process import Process
from balancer.system.process.timers import Timer, TimerQueue

PR_SET_CHILD_SUBREAPER = 36


class Loop:
    """Run the callbacks of file descriptors, timers, signals and child processes.

    To watch a file, register it with ``selector`` and pass its callback as ``data``. Use the loop
    in the main thread only, because Python handles signals there.
    """

    def __init__(self) -> None:
        self.selector = selectors.DefaultSelector()
        self.children: dict[Process, Callable[[], None]] = {}
        """The watched processes that have not ended, each with its callback."""
        self._timers = TimerQueue()
        # If we run as pid 1, as in a container, the kernel makes us the parent of every orphaned
        # process, and we must reap those orphans.
        self._has_orphans = os.getpid() == 1
        self._signal_handlers: dict[int, Callable[[], None]] = {}
        self._signals, wake_up = socket.socketpair()
        self._signals.setblocking(False)
        wake_up.setblocking(False)
        signal.set_wakeup_fd(wake_up.fileno(), warn_on_full_buffer=False)
        self._wake_up = wake_up
        self.selector.register(self._signals, selectors.EVENT_READ, self._read_signals)

    def on_signal(self, number: int, callback: Callable[[], None]) -> None:
        """Run ``callback`` on the loop whenever the signal arrives, not in the middle of the code
        that the signal interrupts."""
        self._signal_handlers[number] = callback
        signal.signal(number, lambda *_: None)

    def on_exit(self, child: Process, callback: Callable[[], None]) -> None:
        """Reap the child process when it has ended, then run ``callback``."""
        if signal.SIGCHLD not in self._signal_handlers:
            self.on_signal(signal.SIGCHLD, self.reap)
            # The child may have ended before the handler for SIGCHLD was installed.
            self.after(0, self.reap)
        self.children[child] = callback

    def adopt_orphans(self) -> None:
        """Become the parent of each descendant whose own parent ends (prctl(2)). Linux only."""
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        self._has_orphans = True

    def reap(self) -> None:
        """Reap the watched children that have ended, and run their callbacks. All children are
        checked, because several that end together may cause only one SIGCHLD.
        """
        for child in list(self.children):
            if child.reap():
                self.children.pop(child)()
        if self._has_orphans:
            self._reap_orphans()

    def _reap_orphans(self) -> None:
        """Reap the dead orphans that this process has adopted.

        Stop if the next dead process is a watched child. That child has ended since ``reap``
        checked it, and the ``reap`` that follows its SIGCHLD must collect its exit code.
        """
        ours = {child.pid for child in self.children}
        with contextlib.suppress(ChildProcessError):  # raised when there is no child at all
            while (
                dead := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            ) is not None and dead.si_pid not in ours:
                os.waitpid(dead.si_pid, 0)

    def after(self, delay_s: float, callback: Callable[[], None]) -> Timer:
        return self._timers.add(time.monotonic() + delay_s, callback)

    def turn(self) -> None:
        """Wait for the next event or timer, and run the callbacks that are due."""
        for key, _ in self.selector.select(self._timeout_s()):
            if self._is_registered(key):
                key.data()
        while self._timers.next_at <= time.monotonic():
            self._timers.run_next()

    def close(self) -> None:
        signal.set_wakeup_fd(-1)
        self.selector.close()
        self._signals.close()
        self._wake_up.close()

    def _is_registered(self, key: selectors.SelectorKey) -> bool:
        """Return True if a file that was reported as ready is still registered with the selector.
        An earlier callback in the same turn of the loop may have closed the file.
        """
        registered = self.selector.get_map().get(key.fd)
        return registered is not None and registered.fileobj is key.fileobj

    def _timeout_s(self) -> float | None:
        self._timers.skip_cancelled()
        next_at = self._timers.next_at
        return None if next_at == math.inf else max(0.0, next_at - time.monotonic())

    def _read_signals(self) -> None:
        for number in dict.fromkeys(self._signals.recv(4096)):
            if number in self._signal_handlers:
                self._signal_handlers[number]()


class ResettableTimer:
    """A timer that can be set repeatedly. As with alarm(2), a new setting replaces the last one."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._timer = Timer(0.0, None)

    @property
    def due_at(self) -> float | None:
        """When the callback will run; None if the timer is not set."""
        return self._timer.when if self._timer.callback is not None else None

    def set(self, delay_s: float, callback: Callable[[], None]) -> None:
        self._timer.cancel()
        self._timer = self._loop.after(delay_s, callback)

    def cancel(self) -> None:
        self._timer.cancel()
