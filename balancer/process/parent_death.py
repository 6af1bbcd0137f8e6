"""Make processes end with the launcher, however the launcher ends.

There are three layers, because each has a gap. The kernel's parent-death signal also ends a process
that is frozen or holds the GIL. But it exists only on Linux and does not reach the processes that
this one has started. The kernel's hang-up signal ends the whole process group. It is also limited
to Linux, and to processes that get no data from the launcher over their socket. A thread that waits
for the socket to close works everywhere, but it needs the GIL.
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

if TYPE_CHECKING:  # the workers of an Executor start faster without it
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
    """Kill this process, and any process group it leads, when the other end of ``fd`` closes.

    ``fd`` is a stream socket on which the launcher sends nothing. Data that arrives is dropped.
    """
    # Not ``threading``: gevent cannot patch a process in which that module knows a second thread.
    # The functions are imported by name, because a template may have been patched already.
    start_new_thread(_wait_for_end, (fd,))


def _wait_for_end(fd: int) -> None:
    poller = poll()
    poller.register(fd, POLLIN)
    try:
        # Do not use a blocking read: while it waits, the kernel holds back the signal of
        # ``kill_group_on_hangup``.
        while poller.poll() and read(fd, 4096):
            pass
    except OSError:
        pass  # reset, not closed: the launcher died with unread data from this process
    _die()


def _die() -> None:
    if os.getpgrp() == os.getpid():
        os.killpg(0, signal.SIGKILL)
    os._exit(1)


def start_launcher_thread(target: Callable[[], None], name: str) -> threading.Thread:
    """Start a thread that, on Linux, has its own copy of the table of file descriptors.

    Start every extra thread of the launcher with this, before the first process. When the launcher
    is killed, its sockets to the workers then close with its main thread, and the kernel kills each
    worker's whole process group. If they closed later, the parent-death signal would come first,
    which kills only the worker itself.
    """
    has_copy = threading.Event()

    def run() -> None:
        try:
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
    # The parent-death signal always arrives before a thread could kill the group. Without this,
    # processes that the handler started would live on.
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
