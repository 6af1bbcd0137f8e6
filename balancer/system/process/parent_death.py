"""Make child processes end when the launcher ends, even if the launcher crashes or is killed.

Three mechanisms are combined, because none of them covers every case:

- The kernel's parent-death signal (``die_with_parent``) also ends a process that is frozen or holds
  the GIL. But it exists only on Linux, and does not reach the subprocesses that the process has
  started.
- A signal that the kernel sends when the socket to the launcher closes (``kill_group_on_hangup``)
  ends the whole process group. It needs a socket on which the launcher sends no data, and a kernel
  that passes the test in ``_signals_only_hangup``. Linux passes it, and gVisor does not.
- A thread that waits for the socket to close (``watch``) works everywhere, but needs the GIL.
"""

import _socket
import contextlib
import os
import signal
import stat
import struct
import sys
import threading
from _thread import start_new_thread
from collections.abc import Callable, Iterator
from io import FileIO
from os import read
from select import POLLIN, poll
lazy import fcntl
lazy import socket

PR_SET_PDEATHSIG = 1
PROBE_SIGNAL = signal.SIGURG
"""The signal with which ``_signals_only_hangup`` tests the kernel. SIGURG is ignored by default, so
the test cannot end a process.
"""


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


def attach_to_launcher() -> socket.socket:
    """Have this process die with the launcher that started it. Return the socket to the launcher.

    The two arguments that the launcher has added are removed from ``sys.argv``.
    """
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
                with contextlib.suppress(OSError):  # a container may forbid the call
                    os.unshare(os.CLONE_FILES)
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
    # process before the thread could kill the group. The subprocesses that user code has started
    # would then keep running.
    if os.getpgrp() == os.getpid():
        kill_on_hangup(fd, -os.getpgrp())


def kill_on_hangup(fd: int, pid: int) -> bool:
    """Have the kernel kill a process, or a group if ``pid`` is negative, when anything happens at
    the other end of ``fd``, which is a Unix socket or the writing end of a pipe. Return False if
    this kernel cannot do that safely."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError):
            if _signals_only_hangup(is_socket=stat.S_ISSOCK(os.fstat(fd).st_mode)):
                kind = fcntl.F_OWNER_PGRP if pid < 0 else fcntl.F_OWNER_PID
                _signal_on_events(fd, signal.SIGKILL, kind, abs(pid))
                return True
    return False


def _signal_on_events(fd: int, number: int, kind_of_owner: int, owner: int) -> None:
    fcntl.fcntl(fd, fcntl.F_SETOWN_EX, struct.pack("ii", kind_of_owner, owner))
    fcntl.fcntl(fd, fcntl.F_SETSIG, number)
    fcntl.fcntl(fd, fcntl.F_SETFL, fcntl.fcntl(fd, fcntl.F_GETFL) | os.O_ASYNC)


def _signals_only_hangup(*, is_socket: bool) -> bool:
    """Test whether the kernel sends the O_ASYNC signal when the other end of a socket or pipe
    closes, and not before. Return True if so. The test writes to a new socket or pipe as a worker
    would.

    gVisor fails the test: it also sends the signal for a write to the pipe, and when the peer reads
    from the socket. Under gVisor, a worker would be killed by its own first message to its parent.
    """
    ends = [end.detach() for end in _socket.socketpair()] if is_socket else os.pipe()
    with _probe_signal_held_back(), FileIO(ends[0]) as theirs, FileIO(ends[1], "w"):
        _signal_on_events(ends[1], PROBE_SIGNAL, fcntl.F_OWNER_TID, threading.get_native_id())
        os.write(ends[1], b"\0")
        # Do not read from a pipe: in real use, the parent reads it only after the worker has died.
        if is_socket:
            theirs.read(1)
        if PROBE_SIGNAL in signal.sigpending():
            return False
        theirs.close()
        return PROBE_SIGNAL in signal.sigpending()


@contextlib.contextmanager
def _probe_signal_held_back() -> Iterator[None]:
    """Block PROBE_SIGNAL in this thread during the ``with`` block, and discard the signal if it is
    pending at the end. A forked worker inherits the signal handlers of the user's program, and our
    test must not trigger them.
    """
    before = signal.pthread_sigmask(signal.SIG_BLOCK, [PROBE_SIGNAL])
    try:
        yield
    finally:
        signal.sigtimedwait([PROBE_SIGNAL], 0)
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
