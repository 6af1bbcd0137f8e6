"""Handle signals in a worker without interrupting user code or changing its child processes."""

import contextlib
import os
import signal
from collections.abc import Callable
from errno import EBADF
from types import FrameType

_handlers: dict[int, Callable[[int, FrameType | None], None]] = {}
"""The handlers set by ``set_signal_handler``, by signal number."""


def set_signal_handler(number: int, react: Callable[[], object]) -> None:
    """Call ``react`` when this process receives the signal.

    Child processes of user code, forked or executed, still die of the signal. They would not if it
    were blocked or ignored, because children inherit that.
    """
    pid = os.getpid()

    def on_signal(signum: int, frame: FrameType | None) -> None:
        if os.getpid() != pid:  # forked by C code, so _reset_in_child did not run
            signal.signal(signum, signal.SIG_DFL)
            os.kill(os.getpid(), signum)
        react()

    _handlers[number] = on_signal
    signal.signal(number, on_signal)
    # System calls of user code that the signal interrupts are restarted.
    signal.siginterrupt(number, False)


def ignore_handled_signals() -> None:
    """Ignore the signals that have a handler from ``set_signal_handler``. Call this at the exit.

    Python restores their default action before it flushes the files that are still open. A second
    stop signal would then kill the process.
    """
    for number, handler in _handlers.items():
        if signal.getsignal(number) is handler:
            signal.signal(number, signal.SIG_IGN)
    # They refer to user code. Its objects must be deleted while the modules they use still work.
    _handlers.clear()


def _reset_in_child() -> None:
    # Restore the defaults, because a Python handler would wait for C code to return.
    for number, handler in _handlers.items():
        if signal.getsignal(number) is handler:
            # Python code expects a KeyboardInterrupt after SIGINT.
            usual = signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL
            signal.signal(number, usual)


os.register_at_fork(after_in_child=_reset_in_child)


class StopSignal:
    """Notes that a signal told the worker to stop, and wakes its poll through a pipe.

    The descriptor becomes readable after any signal that this process handles. Call ``clear``, then
    check ``is_given``.

    After the signal the worker receives no further message; the balancer sends what is pending to
    another worker. Reading one more message would not help, because another could always arrive
    right after it.
    """

    def __init__(self, *numbers: int) -> None:
        self.is_given = False
        self._wakeup_read_fd, self._wakeup_write_fd = os.pipe()
        os.set_blocking(self._wakeup_read_fd, False)
        os.set_blocking(self._wakeup_write_fd, False)
        # Python writes to this descriptor as soon as the signal arrives, so a signal just before a
        # poll is not missed. Python's own handlers run only after the poll.
        signal.set_wakeup_fd(self._wakeup_write_fd, warn_on_full_buffer=False)
        for number in numbers:
            set_signal_handler(number, self._on_stop)

    def fileno(self) -> int:
        return self._wakeup_read_fd

    def clear(self) -> None:
        """Empty the pipe that signals wake the worker through, but remember a stop signal. Raise
        OSError if user code has closed the pipe."""
        with contextlib.suppress(BlockingIOError):
            if not os.read(self._wakeup_read_fd, 4096):
                raise OSError(EBADF, "the signal pipe was closed")

    def close(self) -> None:
        signal.set_wakeup_fd(-1)
        os.close(self._wakeup_read_fd)
        os.close(self._wakeup_write_fd)

    def _on_stop(self) -> None:
        self.is_given = True
