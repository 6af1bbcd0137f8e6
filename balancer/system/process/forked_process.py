"""A child process that starts later: a template forks it, or it starts as a new interpreter.

This process adopts the forked workers, which works only on Linux.
"""

import os
import selectors
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from balancer.system.process.child_process import Process, why_no_process
from balancer.system.process.event_loop import Loop
from balancer.system.text.shortages import describe_shortage

_NOT_STARTED = 1
"""The exit code that is recorded for a process whose start has failed, or whose real exit code is
unknown because the process was reaped before its pid was known.
"""


class ForkedProcess(Process):
    """A process that does not start when this object is created, because its template may still be
    loading, or other processes must start first.

    It starts with ``fork``, or with ``start_interpreter`` if no template can fork it. Until then
    its ``pid`` is None, and sending it any signal cancels the start.
    """

    def __init__(
        self,
        program: Sequence[str],
        arguments: Sequence[str],
        loop: Loop,
        on_output: Callable[[str], None],
        on_interpreter: Callable[[], None],
        environment: Mapping[str, str],
        directory: str | None,
        on_stack: Callable[[str], None],
    ) -> None:
        """Create the socket and the pipes of the future process. ``on_interpreter`` is called if
        the process is later started as a new interpreter instead of being forked.
        """
        self.arguments, self.environment = arguments, environment
        self.on_queued: Callable[[], None] = lambda: None
        """Called when the process begins to wait for its turn to start as a new interpreter."""
        self.why_not_started = "could not be forked from the process that preloads the handler"
        """The ``exit_cause`` of a process that ends before it has a pid."""
        self._loop = loop
        self._on_interpreter = on_interpreter
        self._their_ends: list[int] = []
        self._pid_pipe: int | None = None
        super().__init__(
            [*program, *arguments],
            loop.selector,
            on_output,
            outlives_sigterm=True,
            environment=environment,
            directory=directory,
            on_stack=on_stack,
        )

    def _describe_end(self, exit_code: int) -> str:
        return self.why_not_started if self.pid is None else super()._describe_end(exit_code)

    def _start(self, descriptors: Sequence[int], stack: int | None) -> None:
        assert stack is not None
        try:
            self._their_ends.extend(map(os.dup, [*descriptors, stack]))
        except OSError:
            self._close_their_ends()
            raise

    def fork(self, request: Callable[[ForkedProcess, list[int]], None]) -> None:
        """Ask a template to fork the process. ``request`` must send the given descriptors to the
        template. The new pid arrives later on a pipe, and ``reap`` reads it.
        """
        try:
            self._pid_pipe, writer = os.pipe()
            # The template identifies the descriptors by their positions, and expects the pipe for
            # the stack trace last.
            self._their_ends.insert(-1, writer)
            os.set_blocking(self._pid_pipe, False)
            self._loop.selector.register(self._pid_pipe, selectors.EVENT_READ, self._loop.reap)
            request(self, self._their_ends)
        except OSError as error:
            if describe_shortage(error):
                self.why_not_started = why_no_process(error)
            self._cancel(_NOT_STARTED)
        self._close_their_ends()

    def start_interpreter(self) -> None:
        """Start the process as a new Python interpreter, without a template."""
        try:
            super()._start(self._their_ends[:-1], self._their_ends[-1])
            self._on_interpreter()
        except OSError as error:
            self.why_not_started = why_no_process(error)
            self._cancel(_NOT_STARTED)
        self._close_their_ends()

    def signal(self, number: int) -> None:
        if self.pid is None:
            self._cancel(-number)
        super().signal(number)

    def kill_group(self) -> None:
        if self.pid is None:
            self._cancel(-signal.SIGKILL)
        super().kill_group()

    def reap(self) -> bool:
        self._read_pid()
        if self.pid is not None:
            # The process may have ended before its pid was known here. The loop has then reaped it
            # as an orphan, and its exit code is lost.
            with suppress(ChildProcessError):
                return super().reap()
            self.exit_code = _NOT_STARTED
        if self.exit_code is not None:
            self._finish_pipes()
        return self.exit_code is not None

    def _read_pid(self) -> None:
        """Read the pid of the forked process, if it has arrived. If the pipe is closed without a
        pid, the fork has failed.
        """
        if self._pid_pipe is None:
            return
        with suppress(BlockingIOError):
            text = os.read(self._pid_pipe, 32)
            self._close_pid_pipe()
            if text:
                self.pid = int(text)
            else:
                self.exit_code = _NOT_STARTED

    def _cancel(self, exit_code: int) -> None:
        """Mark a process that has no pid yet as ended. If the template forks it all the same, the
        new process finds that its socket is closed.
        """
        if self.exit_code is None:
            self.exit_code = exit_code
            self._close_pid_pipe()
            self._close_their_ends()
            self._loop.after(0, self._loop.reap)

    def _close_pid_pipe(self) -> None:
        if self._pid_pipe is not None:
            with suppress(KeyError):
                self._loop.selector.unregister(self._pid_pipe)
            os.close(self._pid_pipe)
            self._pid_pipe = None

    def _close_their_ends(self) -> None:
        while self._their_ends:
            os.close(self._their_ends.pop())
