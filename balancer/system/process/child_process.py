"""One child process: start it, read its output, send it signals, and reap it.

The parent is usually the launcher.
"""

import contextlib
import os
import selectors
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import BinaryIO

from balancer import __version__
from balancer.system.process.output_records import RECORD_BYTES_MAX
from balancer.system.process.process_state import exit_cause, is_frozen
from balancer.system.process.run_module import EXIT_OTHER_VERSION, OTHER_VERSION
from balancer.system.process.worker_protocol import STACK_SIGNAL, STACK_VARIABLE
from balancer.system.text.shortages import describe_failed_fork, shortage_in

READ_BYTES = 1 << 18
"""The size of one read. By default, neither a pipe nor a socket pair holds more than this, so a
single read gets everything that a process has written before it died.
"""
_RUN_MODULE = str(Path(__file__).with_name("run_module.py"))


class NoProcess(Exception):
    """A process cannot be started: the system has no process, memory or file descriptor left, or a
    directory or the interpreter is missing."""


def why_no_process(error: OSError) -> str:
    where = f": {error.filename}" if isinstance(error, FileNotFoundError) else ""
    return f"no process could be created ({describe_failed_fork(error)}{where})"


class Process:
    """A child process in a session of its own, with a socket to it and optional output pipes.

    Start the child from the main thread only. The child asks the kernel to kill it when its parent
    dies, and the kernel already does so when the thread that started the child ends (prctl(2)).

    ``Loop.on_exit`` reports the end of the child. A caller without a ``Loop`` must call ``reap`` at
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
        the system cannot start it.

        With ``outlives_sigterm`` the child starts with SIGTERM blocked, until it unblocks the
        signal itself. A service manager sends SIGTERM to all processes at once, but only the
        launcher knows which of them are still needed.

        ``on_output`` gets each line that the child prints. If ``on_output``, ``environment`` or
        ``directory`` is None, the child inherits our standard streams, our environment or our
        working directory. With ``on_stack`` the child gets a second pipe, to which it can write its
        stack trace, and ``on_stack`` gets each line of that trace.
        """
        self.pid: int | None = None
        """The child's process id. It is None only in the subclass ``ForkedProcess``, until that
        process has started.
        """
        self.exit_code: int | None = None
        """The exit code as ``subprocess`` has it: negative for a signal, None while it runs."""
        self.inherited_bytes = 0
        """The memory that a forked worker has inherited from the template process that forked it.
        This amount does not count towards the worker's memory limit.
        """
        self.before_group_kill: Callable[[], None] = lambda: None
        self._command = command
        self._environment = environment
        self._directory = directory
        self._blocked_signals = [signal.SIGTERM] if outlives_sigterm else []
        self._popen: subprocess.Popen[bytes] | None = None
        self._pipes: list[LineReader] = []
        self._last_line = ""

        def on_line(line: str) -> None:
            assert on_output is not None
            self._last_line = line
            on_output(line)

        try:
            with contextlib.ExitStack() as on_failure, contextlib.ExitStack() as their_ends:
                ours, theirs = socket.socketpair()
                self.connection = on_failure.enter_context(ours)
                descriptors = [their_ends.enter_context(theirs).fileno()]
                on_failure.callback(self._finish_pipes)
                if on_output is not None:
                    reading_end, output = self._open_pipe(selector, on_line, their_ends)
                    # The child also gets the reading end of its own output pipe. If the launcher is
                    # killed, the child may still print before it is killed, too. With no reader
                    # left, that print would fail with a broken pipe.
                    descriptors += [output, reading_end]
                stack = self._open_pipe(selector, on_stack, their_ends)[1] if on_stack else None
                self._start(descriptors, stack)
                on_failure.pop_all()
        except OSError as error:
            raise NoProcess(why_no_process(error)) from error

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
        """Run the command. ``descriptors`` holds the child's end of the socket and, if its output
        is captured, the writing and the reading end of the output pipe. ``stack`` is the writing
        end of the pipe for its stack trace.
        """
        connection, *pipe = descriptors
        output = pipe[0] if pipe else None
        environment, passed = self._environment, [connection, *pipe[1:]]
        if stack is not None:
            environment = {**(environment or os.environ), STACK_VARIABLE: str(stack)}
            passed.append(stack)
        with blocking(self._blocked_signals):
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
        """The exit code or signal by which the process ended, as text; None while it runs. If a
        shortage has ended the process, the text names it."""
        if self.exit_code is None:
            return None
        shortage = shortage_in(self._last_line)
        return f"{self._describe_end(self.exit_code)}{f' ({shortage})' if shortage else ''}"

    def _describe_end(self, exit_code: int) -> str:
        if exit_code == EXIT_OTHER_VERSION:
            return f"refused to start ({OTHER_VERSION})"
        # ``abort`` has sent STACK_SIGNAL, whose number would mean nothing to a user.
        return "killed" if exit_code == -STACK_SIGNAL else exit_cause(exit_code)

    @property
    def is_frozen(self) -> bool:
        """True if a signal or a debugger has stopped the process. On a system without /proc this is
        always False.
        """
        return self.pid is not None and is_frozen(self.pid)

    def signal(self, number: int) -> None:
        """Send a signal. Do nothing if the process has ended."""
        if self.pid and self.exit_code is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def abort(self) -> None:
        """Send the signal on which a worker process writes its stack trace and then dies."""
        self.signal(STACK_SIGNAL)

    def kill_group(self) -> None:
        """Kill the process and its process group. The group includes the subprocesses that the
        process has started, unless they have moved to another group.
        """
        if self.pid and self.exit_code is None:
            # Suspend the whole group first. Otherwise, if this process died while
            # ``before_group_kill`` runs, its subprocesses could react to that death.
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self.pid, signal.SIGSTOP)
            self.before_group_kill()
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self.pid, signal.SIGKILL)

    def reap(self) -> bool:
        """Return False if the process still runs. Otherwise kill what is left of its process group,
        collect its exit code, read the rest of its output, and return True.
        """
        assert self.pid is not None
        # WNOWAIT leaves the dead process as a zombie until its group is killed below. While the
        # zombie exists, its pid cannot become the id of an unrelated group.
        found = os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        # macOS also reports a suspended process here, although WSTOPPED is not set.
        if found is None or found.si_code == os.CLD_STOPPED:
            return False
        self.kill_group()
        if self._popen is not None:
            self.exit_code = self._popen.wait()
        else:
            self.exit_code = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        self._finish_pipes()
        return True


class LineReader:
    """Read a pipe or a socket whenever the selector reports data, and pass each line to
    ``on_line``.

    A line without its newline is passed on, too, as soon as it is longer than ``line_bytes_max``.
    With ``passes_rest``, so is an unfinished last line when the file is closed.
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
        """Read the file once and pass on the complete lines. Reading until it is empty would block
        the event loop if a process never stops writing.
        """
        try:
            data = os.read(self._file.fileno(), READ_BYTES)
        except BlockingIOError:
            return
        except ConnectionResetError:
            data = b""  # treat a reset like the end of the file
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
def blocking(numbers: Sequence[int]) -> Iterator[None]:
    """Block these signals. Processes that are started meanwhile keep them blocked."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def python(module: str, executable: str | None = None) -> list[str]:
    """Return the command that runs a module of this package as a program."""
    # -P keeps the folder of run_module.py off the import path. -u makes the output unbuffered.
    # PYTHONUNBUFFERED would do that, too, but the subprocesses that user code starts would inherit
    # that variable.
    return [executable or sys.executable, "-Pu", _RUN_MODULE, __version__, module]


def _launcher_arguments(descriptor: int) -> list[str]:
    return ["--launcher-fd", str(descriptor), "--launcher-pid", str(os.getpid())]
