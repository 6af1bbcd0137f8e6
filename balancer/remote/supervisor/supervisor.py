"""Supervise the process of a worker with a key: kill it if it hangs or freezes, and restart it."""

import json
import math
import os
import shutil
import signal
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from time import monotonic

from balancer.process import parent_death
from balancer.process.child_process import NoProcess, Process
from balancer.process.event_loop import Loop
from balancer.process.restart_policy import REMOTE_DELAY_MAX_S, RestartPolicy, describe_delay
from balancer.process.worker_reports import Report, read_reports
from balancer.worker.exit_codes import EXIT_BOOT_ERROR
from balancer.worker.supervisor_files import SharedDeadline, socket_path

CHECK_INTERVAL_S = 0.1
FROZEN_CHECKS_MAX = 50
"""A worker that is found stopped this many times in a row is killed. Checks are counted, not
seconds, so that a pause of the whole machine counts as one."""
HANG_GRACE_S = 1.0
"""How long a handler may run after the balancer has given up its worker."""
STACK_TIMEOUT_S = 1.0
_TEMPORARY_PATH_BYTES_MAX = 60
"""A longer directory leaves no room for the name of a Unix socket."""


class KeyedWorker:
    """One process of a worker with a key, and the private directory of its sockets and deadline."""

    def __init__(
        self, loop: Loop, command: Sequence[str], on_report: Callable[[Report], None]
    ) -> None:
        """Start the process on our terminal. Raise NoProcess or OSError if the system refuses."""
        is_short = len(os.fsencode(tempfile.gettempdir())) <= _TEMPORARY_PATH_BYTES_MAX
        self.directory = tempfile.mkdtemp(prefix="worker-", dir=None if is_short else "/tmp")
        self.deadline = SharedDeadline(self.directory)
        self.ready_at: float | None = None
        self.aborted_at: float | None = None
        self.frozen_checks = 0
        self.held_request = False
        """True if the process has ended in the middle of a request."""
        self._pass_on = on_report
        try:
            self.process = Process(
                [*command, f"--private-dir={self.directory}"], loop.selector, None
            )
        except NoProcess:
            self._remove_directory()
            raise
        self._reports = read_reports(self.process.connection, loop.selector, self._on_report)

    def abort(self) -> None:
        """Have the worker print its stack and end."""
        self.aborted_at = monotonic()
        self.process.abort()

    def close(self) -> None:
        """Read the last reports of a process that has ended, and remove its directory."""
        self._reports.finish()
        self.held_request = self.deadline.get() < math.inf
        self._remove_directory()

    def _remove_directory(self) -> None:
        self.deadline.close()
        shutil.rmtree(self.directory, ignore_errors=True)

    def _on_report(self, report: Report | None) -> None:
        if report is not None:
            if report["event"] == "ready":
                self.ready_at = monotonic()
            self._pass_on(report)


class Supervisor:
    """Keep one worker process running, with backoff. ``exit_code`` is set after a stop, or if the
    first process never became ready."""

    def __init__(
        self,
        loop: Loop,
        command: Sequence[str],
        name: str,
        address: str,
        log: Callable[[str], None],
    ) -> None:
        self.exit_code: int | None = None
        self._loop = loop
        self._command = command
        self._name = name
        self._address = address
        self._log = log
        self._worker: KeyedWorker | None = None
        self._was_ready = self._is_stopping = False
        self._policy = RestartPolicy(REMOTE_DELAY_MAX_S)

    def handle_signals(self) -> None:
        self._loop.on_signal(signal.SIGTERM, self._stop)
        self._loop.on_signal(signal.SIGINT, self._interrupt)
        self._loop.on_signal(signal.SIGABRT, self._abort)
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # nohup ignores it
            self._loop.on_signal(signal.SIGHUP, self._stop)

    def start(self) -> None:
        if self._is_stopping:
            return
        try:
            self._worker = KeyedWorker(self._loop, self._command, self._on_report)
        except (NoProcess, OSError) as error:
            self._restart_or_end(EXIT_BOOT_ERROR, f"cannot start: {error}", None)
        else:
            self._loop.on_exit(self._worker.process, partial(self._on_exit, self._worker))
            self._watch(self._worker)

    def paths(self, secrets: Sequence[bytes]) -> list[str]:
        """Return the worker's Unix socket for each secret, or none while it is not ready."""
        if self._worker is None or self._worker.ready_at is None or self._is_stopping:
            return []
        return [socket_path(self._worker.directory, secret) for secret in secrets]

    def _stop(self) -> None:
        """Let the worker answer its current request and end."""
        self._is_stopping = True
        if self._worker is None:
            self.exit_code = 0
        else:
            self._worker.process.signal(signal.SIGTERM)
            self._log(f"worker {self._name} stops")

    def _interrupt(self) -> None:
        """Handle Ctrl-C: stop the worker, or kill it at the second one."""
        if self._is_stopping and self._worker is not None:
            self._worker.process.kill_group()
        self._stop()

    def _abort(self) -> None:
        if self._worker is not None:
            self._worker.abort()

    def _on_report(self, report: Report) -> None:
        match report:
            case {"event": "ready"}:
                self._was_ready = True
                self._log(f"worker {self._name} is ready on {self._address}")
            case {"traceback": text}:
                self._log(text)
            case {"error": text}:
                self._log(f"error: {text}")

    def _watch(self, worker: KeyedWorker) -> None:
        if worker is not self._worker:
            return
        worker.frozen_checks = worker.frozen_checks + 1 if worker.process.is_frozen else 0
        if worker.frozen_checks == FROZEN_CHECKS_MAX:
            self._log(f"worker {self._name} is frozen: killing it")
            worker.process.kill_group()
        if worker.aborted_at is None and self._hangs(worker):
            self._log(f"worker {self._name} hangs: the time of its request is over; its stack:")
            worker.abort()
        elif worker.aborted_at is not None and monotonic() > worker.aborted_at + STACK_TIMEOUT_S:
            worker.process.kill_group()
        self._loop.after(CHECK_INTERVAL_S, lambda: self._watch(worker))

    def _hangs(self, worker: KeyedWorker) -> bool:
        return monotonic() > worker.deadline.get() + HANG_GRACE_S

    def _on_exit(self, worker: KeyedWorker) -> None:
        worker.close()
        self._worker, code = None, worker.process.exit_code or 0
        self._restart_or_end(code, str(worker.process.exit_cause), worker)

    def _restart_or_end(self, code: int, what: str, worker: KeyedWorker | None) -> None:
        if self._is_stopping:
            self.exit_code = 0
        elif not self._was_ready:
            self._log(f"worker {self._name} {what}")
            self.exit_code = code if code > 0 else EXIT_BOOT_ERROR
        else:
            # A failed start counts as a quick death, so the policy never gives up: no launcher
            # could start this worker again.
            now = monotonic()
            delay_s = self._policy.delay_s(
                now,
                now - worker.ready_at if worker and worker.ready_at else 0.0,
                held_request=worker is not None and worker.held_request,
            )
            self._log(f"worker {self._name} {what}; restarting {describe_delay(delay_s)}")
            self._loop.after(delay_s or 0.0, self.start)


class LaunchedSupervisor(Supervisor):
    """The supervisor of a worker on Dask, which leaves hangs and restarts to the Dask engine.

    It passes on reports, signals and the exit status, and ends with its first worker process. A
    negative ``exit_code`` is the number of a signal.
    """

    def attach(self, launcher_fd: int, launcher_pid: int | None, stop_signal: int) -> None:
        """Connect to the agent that started us: report on ``launcher_fd``, pass signals on, and die
        with it. Call this before ``start``."""
        self._launcher_fd = launcher_fd
        if launcher_pid is not None:
            parent_death.die_with_parent(launcher_pid)
        parent_death.watch(launcher_fd)
        for number in (signal.SIGINT, signal.SIGTERM, stop_signal):
            self._loop.on_signal(number, partial(self._pass_on, number))
        self._loop.on_signal(signal.SIGABRT, self._abort)

    def _pass_on(self, number: int) -> None:
        if self._worker is not None:
            self._worker.process.signal(number)

    def _on_report(self, report: Report) -> None:
        if report["event"] == "ready":
            report["endpoint"] = self._address
        send_report(self._launcher_fd, report)

    def _hangs(self, worker: KeyedWorker) -> bool:
        return False

    def _restart_or_end(self, code: int, what: str, worker: KeyedWorker | None) -> None:
        if worker is not None and worker.held_request:
            self._on_report({"event": "interrupted", "error": f"{what} while it held a request"})
        self.exit_code = code


def send_report(launcher_fd: int, report: Report) -> None:
    with suppress(OSError), open(launcher_fd, "wb", closefd=False) as stream:
        stream.write(f"{json.dumps(report)}\n".encode())


def end_by_signal(number: int) -> None:
    """End this process by the signal that has ended the worker, so that our parent sees it."""
    if number != signal.SIGKILL:
        signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)
