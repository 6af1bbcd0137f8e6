"""One child process: start it, read its output, send it signals, and reap it."""

import contextlib
import os
import resource
import selectors
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from balancer.process.process_state import exit_cause, is_frozen
from balancer.process.release_link import Release

OUTPUT_LINE_BYTES_MAX = 8192
OUTPUT_READ_BYTES = 1 << 16
"""Size of one read. A pipe holds no more (pipe(7)), so one read gets all that a dead process has
left."""
_RUN_MODULE = str(Path(__file__).with_name("run_module.py"))


class NoProcess(Exception):
    """The system has no process, memory or file descriptor left. The text says which."""


class Process:
    """A fresh interpreter in a session of its own, with a socket to the launcher and a pipe for its
    output.

    Start it in the main thread only, because its parent-death signal comes when the thread that
    started it ends (prctl(2)). Call ``reap`` on every SIGCHLD to notice the end of the process.
    """

    def __init__(
        self,
        module: str,
        arguments: Sequence[str],
        selector: selectors.BaseSelector,
        on_output: Callable[[str], None],
        *,
        outlives_sigterm: bool = False,
        environment: Mapping[str, str] | None = None,
        release: Release | None = None,
    ) -> None:
        """Start ``module`` as a program. Raise NoProcess if the system refuses that.

        With ``outlives_sigterm`` the process starts with SIGTERM blocked, until it unblocks the
        signal itself. A service manager sends SIGTERM to all processes at once, but only the
        launcher knows which of them are still needed.

        Without ``environment`` and ``release`` it has those of the launcher.
        """
        self.exit_cause: str | None = None
        """Exit code or signal by which the process ended, as text; None while it runs."""
        self._selector = selector
        self._on_output = on_output
        self._partial = b""
        try:
            self._start(
                module,
                arguments,
                [signal.SIGTERM] if outlives_sigterm else [],
                environment,
                release,
            )
        except OSError as error:
            raise NoProcess(f"no process for it ({error.strerror})") from error
        selector.register(self._output, selectors.EVENT_READ, self._read_output)

    def _start(
        self,
        module: str,
        arguments: Sequence[str],
        blocked: Sequence[int],
        environment: Mapping[str, str] | None,
        release: Release | None,
    ) -> None:
        command = python(module, release.executable if release else None)
        self.connection, theirs = socket.socketpair()
        reading_end, writing_end = os.pipe()
        self._output = os.fdopen(reading_end, "rb", buffering=0)
        with theirs, os.fdopen(writing_end, "wb") as their_output, _blocking(blocked):
            try:
                self._popen = subprocess.Popen(
                    [*command, *arguments, *_launcher_arguments(theirs.fileno())],
                    stdin=subprocess.DEVNULL,
                    stdout=their_output,
                    stderr=subprocess.STDOUT,
                    # The process also gets the reading end. If the launcher is killed, a handler
                    # that prints before it is killed, too, must not fail with a broken pipe.
                    pass_fds=(theirs.fileno(), reading_end),
                    start_new_session=True,
                    env=environment,
                    cwd=release.directory if release else None,
                )
            except OSError:
                self.connection.close()
                self._output.close()
                raise
        os.set_blocking(reading_end, False)

    @property
    def pid(self) -> int:
        return self._popen.pid

    @property
    def exit_code(self) -> int | None:
        """The exit code as ``subprocess`` has it: negative for a signal, None while it runs."""
        return self._popen.returncode

    @property
    def is_frozen(self) -> bool:
        """True if the process is stopped by a signal or a debugger. Without /proc it is never
        True."""
        return is_frozen(self.pid)

    def signal(self, number: int) -> None:
        """Send a signal. Do nothing if the process has ended."""
        if self.exit_cause is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def abort(self) -> None:
        """Send SIGABRT, on which a worker prints its stack and ends. On Linux it leaves no core
        file, which would be as large as its memory."""
        if sys.platform == "linux" and self.exit_cause is None:
            # It fails if the process has ended, or if its hard limit is 0.
            with contextlib.suppress(OSError, ValueError):
                _, hard = resource.prlimit(self.pid, resource.RLIMIT_CORE)
                # 1 byte, not 0: a program that core dumps are piped to ignores a limit of 0, and
                # is skipped only with a limit of 1 (core(5)).
                resource.prlimit(self.pid, resource.RLIMIT_CORE, (1, hard))
        self.signal(signal.SIGABRT)

    def kill_group(self) -> None:
        """Kill the process with all processes that it started and that have not left its
        session."""
        if self.exit_cause is None:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self.pid, signal.SIGKILL)

    def reap(self) -> bool:
        """Reap the process and kill what is left of its group, if the process has ended. Return
        True if it has."""
        if not hasattr(os, "waitid"):  # macOS before Python 3.13
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            if pid:
                self._settle(status)
            return bool(pid)
        # Look first, reap later: while the zombie exists, no other group can get its number.
        if os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
            return False
        self.kill_group()
        _, status = os.waitpid(self.pid, 0)
        self._settle(status)
        return True

    def _settle(self, status: int) -> None:
        self._popen.returncode = os.waitstatus_to_exitcode(status)
        self.exit_cause = exit_cause(self._popen.returncode)
        self._read_output()
        self._close_output()

    def _read_output(self) -> None:
        """Read once, so that a process that never stops printing does not block the launcher."""
        if self._output.closed:
            return
        try:
            data = os.read(self._output.fileno(), OUTPUT_READ_BYTES)
        except BlockingIOError:
            return
        if data:
            self._split(data)
        else:
            self._close_output()

    def _split(self, data: bytes) -> None:
        *lines, self._partial = (self._partial + data).split(b"\n")
        if len(self._partial) > OUTPUT_LINE_BYTES_MAX:
            lines.append(self._partial)
            self._partial = b""
        for line in lines:
            self._on_output(_as_shown(line))

    def _close_output(self) -> None:
        if not self._output.closed:
            self._selector.unregister(self._output)
            self._output.close()
            if self._partial:
                self._on_output(_as_shown(self._partial))


def _as_shown(line: bytes) -> str:
    """Return what a terminal shows of the line in the end: what follows the last carriage return.
    Progress bars print one before each step."""
    return line.rstrip(b"\r").rpartition(b"\r")[2].decode(errors="replace")


@contextlib.contextmanager
def _blocking(numbers: Sequence[int]) -> Iterator[None]:
    """Block these signals. Processes that are started meanwhile keep them blocked."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def python(module: str, executable: str | None = None) -> list[str]:
    """Return the command that runs a module of this package as a program."""
    # With -P the folder of run_module.py is not on the import path. Unlike PYTHONUNBUFFERED, -u is
    # not inherited by what a handler starts.
    return [executable or sys.executable, "-Pu", _RUN_MODULE, module]


def _launcher_arguments(descriptor: int) -> list[str]:
    return ["--launcher-fd", str(descriptor), "--launcher-pid", str(os.getpid())]
