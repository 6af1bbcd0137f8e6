"""Signal handlers that interrupt the main thread."""

import signal
import threading
from contextlib import contextmanager


class Interrupted(RuntimeError):
    """Of a kind that the locks of Python raise, too."""


class CtrlC(BaseException):
    """Unlike ``Interrupted``, it is no ``Exception``. Nor is it a KeyboardInterrupt: if pyzmq
    prints one that it cannot raise, Python ends with status 130, although all tests pass."""


@contextmanager
def handling(handler):
    """Let the handler have SIGALRM within the block."""
    before = signal.signal(signal.SIGALRM, handler)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)


def interrupt(*_):
    raise Interrupted


def press_ctrl_c(*_):
    raise CtrlC


def interrupt_main_thread():
    signal.pthread_kill(threading.main_thread().ident, signal.SIGALRM)
