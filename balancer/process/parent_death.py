"""Make processes end with the launcher, however the launcher ends.

Three mechanisms are combined, because none of them covers every case:

- The kernel's parent-death signal (``die_with_parent``) also ends a process that is frozen or holds
  the GIL. But it exists only on Linux, and does not reach the programs that the process has
  started.
- A signal that the kernel sends when the socket to the launcher closes (``kill_group_on_hangup``)
  ends the whole process group. It also needs Linux, and a socket on which the launcher sends no
  data.
- A thread that waits for the socket to close (``watch``) works everywhere, but needs the GIL.
"""

import contextlib
import os
import signal
import sys
import threading
from _thread import start_new_thread
from collections.abc import Callable
from os import read
from select import POLLIN, poll
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # the workers of an Executor start faster if they do not import socket
    import socket

CLONE_FILES = 0x400
PR_SET_PDEATHSIG = 1
F_SETSIG = 10


def die_with_parent(parent_pid: int) -> None:
    """Have the kernel kill this process when the process ``parent_pid`` dies. Linux only.

    The kernel sends the signal when the *thread* that started this process ends. The launcher must
    therefore start processes from a thread that lives as long as the launcher.
    """
    if sys.platform != "linux":
        return
    import ctypes

    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    # If the parent died before the call above, no signal will be sent.
    if os.getppid() != parent_pid:
        os._exit(1)


def attach_to_launcher() -> "socket.socket":
    """Have this process die with the launcher that started it. Return the socket to the launcher.

    The two arguments that the launcher has added are removed from ``sys.argv``.
    """
    import socket

    *sys.argv, _, descriptor, _, pid = sys.argv
    die_with_parent(int(pid))
    return socket.socket(fileno=int(descriptor))


def watch(fd: int) -> None:
    """Start a thread that kills this process, and any process group it leads, when the other end of
    ``fd`` closes.

    ``fd`` is a stream socket or a pipe on which the parent sends nothing. Data that arrives is
    dropped.
    """
    # Use ``_thread``, because gevent cannot patch a process in which ``threading`` knows of a
    # second thread. ``start_new_thread``, ``poll`` and ``read`` are imported by name to keep the
    # original functions: a worker may be forked from a process that gevent has already patched.
    start_new_thread(_wait_for_end, (fd,))


def _wait_for_end(fd: int) -> None:
    poller = poll()
    poller.register(fd, POLLIN)
    try:
        # Wait in poll, not in a blocking read. While a read waits on the socket, the kernel does
        # not send the signal that ``kill_group_on_hangup`` has asked for.
        while poller.poll() and read(fd, 4096):
            pass
    except OSError:
        pass  # The connection was reset: the launcher has died before it read all that we sent.
    _die()


def _die() -> None:
    if os.getpgrp() == os.getpid():
        os.killpg(0, signal.SIGKILL)
    os._exit(1)


def start_launcher_thread(target: Callable[[], None], name: str) -> threading.Thread:
    """Start a thread that, on Linux, has its own copy of the table of file descriptors.

    Start every extra thread of the launcher with this function, and before the first child process.
    When the launcher is killed, its sockets to the workers then close together with its main
    thread, and the kernel kills each worker's whole process group. With a shared table, the sockets
    would stay open until the last thread has ended. The parent-death signal would then come first,
    and that signal kills only the worker itself.

    The thread blocks all signals. Python reports a signal to the event loop by writing to a
    descriptor, which the thread's copy of the table may lack, so the loop would miss the signal.
    """
    has_copy = threading.Event()

    def run() -> None:
        try:
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
            if sys.platform == "linux":
                import ctypes

                ctypes.CDLL(None).unshare(CLONE_FILES)
        finally:
            has_copy.set()
        target()

    thread = threading.Thread(target=run, name=name, daemon=True)
    thread.start()
    has_copy.wait()
    return thread


def kill_group_on_hangup(fd: int) -> None:
    """Have the kernel kill this process group when the other end of ``fd`` is closed. Linux only.

    This has an effect only in a process that leads its group. The launcher must never write to
    ``fd``, because that sends the signal, too.
    """
    # A thread that waits for ``fd`` cannot do this job, because the parent-death signal kills the
    # process before the thread could kill the group. Programs that the handler has started would
    # live on.
    if os.getpgrp() == os.getpid():
        kill_on_hangup(fd, -os.getpgrp())


def kill_on_hangup(fd: int, pid: int) -> None:
    """Have the kernel kill a process, or a group if ``pid`` is negative, when anything happens at
    the other end of ``fd``. Linux only, and some sandboxes do not support it."""
    if sys.platform != "linux":
        return
    import fcntl

    with contextlib.suppress(OSError):
        fcntl.fcntl(fd, fcntl.F_SETOWN, pid)
        fcntl.fcntl(fd, F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(fd, fcntl.F_SETFL, fcntl.fcntl(fd, fcntl.F_GETFL) | os.O_ASYNC)
