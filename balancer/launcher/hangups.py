"""Decide whether a SIGHUP means that the terminal has closed, or asks for a reload."""

import errno
import os
import signal
from collections.abc import Callable

from balancer.system.process.event_loop import Loop

CLOSING_S = 2.0
"""A SIGHUP within this time before or after the closing of the terminal belongs to that closing. It
can come before, because a shell passes the signal on to its jobs first, and then exits."""


class Hangups:
    """The handler of SIGHUP. A cluster that the shell has detached, as with ``disown``, gets no
    signal when its terminal closes, and so keeps running."""

    def __init__(self, loop: Loop, stop: Callable[[], None], reload: Callable[[], None]) -> None:
        self._loop = loop
        self._stop = stop
        self._reload = reload
        self._had_terminal = _has_terminal()
        # nohup(1) starts a program with SIGHUP ignored. A user who does that wants the cluster to
        # keep running when the terminal closes.
        self._must_outlive_terminal = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN

    def start(self) -> None:
        self._loop.on_signal(signal.SIGHUP, self._on_signal)
        self._watch_terminal()

    def _on_signal(self) -> None:
        if self._is_terminal_closed():
            self._stop_without_terminal()
        else:
            self._reload()
            self._loop.after(CLOSING_S, self._stop_without_terminal)

    def _is_terminal_closed(self) -> bool:
        return self._had_terminal and not _has_terminal()

    def _stop_without_terminal(self) -> None:
        """Stop the cluster if its terminal has closed, because Ctrl-C can no longer reach it."""
        if self._is_terminal_closed() and not self._must_outlive_terminal:
            self._stop()

    def _watch_terminal(self) -> None:
        """Forget the terminal soon after it has closed, so that a later SIGHUP is a reload."""
        next_step = self._watch_terminal if _has_terminal() else self._forget_terminal
        self._loop.after(CLOSING_S, next_step)

    def _forget_terminal(self) -> None:
        self._had_terminal = False


def _has_terminal() -> bool:
    try:
        os.close(os.open("/dev/tty", os.O_RDWR | os.O_NOCTTY | os.O_NONBLOCK))
    except OSError as error:
        # A shortage of file descriptors says nothing about the terminal, and must not stop the
        # cluster.
        return error.errno in (errno.EMFILE, errno.ENFILE)
    return True
