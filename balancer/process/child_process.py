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
from typing import BinaryIO

from balancer.process.output_records import RECORD_BYTES_MAX, STACK_VARIABLE
from balancer.process.process_state import exit_cause, is_frozen

READ_BYTES = 1 << 18
"""Size of one read. Neither a pipe nor a socket pair holds more by default, so one read gets all
that a dead process has left."""
_RUN_MODULE = str(Path(__file__).with_name("run_module.py"))


class NoProcess(Exception):
    """A process cannot be started: the system has no process, memory or file descriptor left, or a
    directory or the interpreter is missing."""


class Process:
    """A child process in a session of its own, with a socket to it and a pipe for its output.

    Start it in the main thread only, because its parent-death signal comes when the thread that
    started it ends (prctl(2)). ``Loop.on_exit`` reports its end. Without a loop, call ``reap`` at
    intervals.
    """

    def __init__(
        self,
        command: Sequence[str],
        selector: selectors.BaseSelector,
        on_output: Callable[[str], None] | None,
        *,
        outlives_sigterm: bool = False,
        environment: Mapping[str, str] | None = None,
        directory: str | None = None,
        on_stack: Callable[[str], None] | None = None,
    ) -> None:
        """Run the command with ``--launcher-fd`` and ``--launcher-pid`` added. Raise NoProcess if
        the system refuses that.

        With ``outlives_sigterm`` the process starts with SIGTERM blocked, until it unblocks the
        signal itself. A service manager sends SIGTERM to all processes at once, but only the
        launcher knows which of them are still needed.

        Without ``on_output``, ``environment`` and ``directory`` it has our standard streams, our
        environment and our working directory. With ``on_stack`` it gets a pipe for its stack.
        """
        self.pid: int | None = None
        """None only while a ``ForkedProcess`` waits for its start."""
        self.exit_code: int | None = None
        """The exit code as ``subprocess`` has it: negative for a signal, None while it runs."""
        self.inherited_bytes = 0
        """For a memory limit: how much memory it has got from its template."""
        self._command, self._environment, self._directory = command, environment, directory
        self._blocked_signals = [signal.SIGTERM] if outlives_sigterm else []
        self._popen: subprocess.Popen[bytes] | None = None
        self._pipes: list[LineReader] = []
        try:
            with contextlib.ExitStack() as on_failure, contextlib.ExitStack() as their_ends:
                ours, theirs = socket.socketpair()
                self.connection = on_failure.enter_context(ours)
                descriptors = [their_ends.enter_context(theirs).fileno()]
                on_failure.callback(self._finish_pipes)
                if on_output is not None:
                    reading_end, output = self._open_pipe(selector, on_output, their_ends)
                    # If the launcher is killed, a handler that prints before it is killed, too,
                    # must not fail with a broken pipe.
                    descriptors += [output, reading_end]
                stack = self._open_pipe(selector, on_stack, their_ends)[1] if on_stack else None
                self._start(descriptors, stack)
                on_failure.pop_all()
        except OSError as error:
            where = f": {error.filename}" if isinstance(error, FileNotFoundError) else ""
            raise NoProcess(f"no process for it ({error.strerror}{where})") from error

    def _open_pipe(
        self,
        selector: selectors.BaseSelector,
        on_line: Callable[[str], None],
        their_ends: contextlib.ExitStack,
    ) -> tuple[int, int]:
        reading_end, writing_end = os.pipe()
        their_ends.callback(os.close, writing_end)
        self._pipes.append(_read_output(reading_end, selector, on_line))
        return reading_end, writing_end

    def _finish_pipes(self) -> None:
        for pipe in self._pipes:
            pipe.finish()

    def _start(self, descriptors: Sequence[int], stack: int | None) -> None:
        """Run the command. The descriptors are its socket, then the ends of any output pipe."""
        connection, *pipe = descriptors
        output = pipe[0] if pipe else None
        environment, passed = self._environment, [connection, *pipe[1:]]
        if stack is not None:
            environment = {**(environment or os.environ), STACK_VARIABLE: str(stack)}
            passed.append(stack)
        with _blocking(self._blocked_signals):
            self._popen = subprocess.Popen(
                [*self._command, *_launcher_arguments(connection)],
                stdin=subprocess.DEVNULL if pipe else None,
                stdout=output,
                stderr=output,
                pass_fds=passed,
                start_new_session=True,
                env=environment,
                cwd=self._directory,
            )
        self.pid = self._popen.pid

    @property
    def exit_cause(self) -> str | None:
        """The exit code or signal by which the process ended, as text; None while it runs."""
        return None if self.exit_code is None else exit_cause(self.exit_code)

    @property
    def is_frozen(self) -> bool:
        """True if the process is stopped by a signal or a debugger. Without /proc it is never
        True."""
        return self.pid is not None and is_frozen(self.pid)

    def signal(self, number: int) -> None:
        """Send a signal. Do nothing if the process has ended."""
        if self.pid and self.exit_code is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def abort(self) -> None:
        """Send SIGABRT, on which a worker prints its stack and ends. On Linux it leaves no core
        file, which would be as large as its memory."""
        if sys.platform == "linux" and self.pid and self.exit_code is None:
            # It fails if the process has ended, or if its hard limit is 0.
            with contextlib.suppress(OSError, ValueError):
                _, hard = resource.prlimit(self.pid, resource.RLIMIT_CORE)
                # 1 byte, not 0: a program that core dumps are piped to ignores a limit of 0, and
                # is skipped only with a limit of 1 (core(5)).
                resource.prlimit(self.pid, resource.RLIMIT_CORE, (1, hard))
        self.signal(signal.SIGABRT)

    def kill_group(self) -> None:
        """Kill the process and its process group. Its children are in it, unless they left."""
        if self.pid and self.exit_code is None:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self.pid, signal.SIGKILL)

    def reap(self) -> bool:
        """Reap the process and kill what is left of its group, if the process has ended. Return
        True if it has."""
        assert self.pid is not None
        if hasattr(os, "waitid"):
            # Look first, reap later: while the zombie exists, no other group can get its number.
            if os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
                return False
        elif self._popen is not None and self._popen.poll() is None:  # macOS before Python 3.13
            return False
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)
        if self._popen is not None:
            self.exit_code = self._popen.wait()
        else:
            self.exit_code = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        self._finish_pipes()
        return True


class LineReader:
    """Read a pipe or a socket on a selector's loop, and pass each line to ``on_line``.

    An unfinished line is passed, too, once it is longer than ``line_bytes_max``. With
    ``passes_rest`` it is also passed at the end.
    """

    def __init__(
        self,
        file: BinaryIO | socket.socket,
        selector: selectors.BaseSelector,
        on_line: Callable[[bytes], None],
        line_bytes_max: int,
        *,
        passes_rest: bool = False,
    ) -> None:
        os.set_blocking(file.fileno(), False)
        self._file = file
        self._selector = selector
        self._on_line = on_line
        self._line_bytes_max = line_bytes_max
        self._passes_rest = passes_rest
        self._partial = b""
        self._is_open = True
        selector.register(file, selectors.EVENT_READ, self._read)

    def finish(self) -> None:
        """Read what a process has written before it ended, and close the file."""
        if self._is_open:
            self._read()
        self._close()

    def _read(self) -> None:
        """Read the pipe once, so that a process that never stops writing does not block the
        loop."""
        try:
            data = os.read(self._file.fileno(), READ_BYTES)
        except BlockingIOError:
            return
        except ConnectionResetError:
            data = b""  # the same as closed
        *lines, self._partial = (self._partial + data).split(b"\n")
        if len(self._partial) > self._line_bytes_max:
            lines.append(self._partial)
            self._partial = b""
        for line in lines:
            self._on_line(line)
        if not data:
            self._close()

    def _close(self) -> None:
        if self._is_open:
            self._is_open = False
            self._selector.unregister(self._file)
            self._file.close()
            if self._partial and self._passes_rest:
                self._on_line(self._partial)


def _read_output(
    descriptor: int, selector: selectors.BaseSelector, on_output: Callable[[str], None]
) -> LineReader:
    def on_line(line: bytes) -> None:
        # A terminal shows only what follows the last carriage return. Progress bars rely on that.
        on_output(line.rstrip(b"\r").rpartition(b"\r")[2].decode(errors="replace"))

    pipe = os.fdopen(descriptor, "rb", buffering=0)
    return LineReader(pipe, selector, on_line, RECORD_BYTES_MAX, passes_rest=True)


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
