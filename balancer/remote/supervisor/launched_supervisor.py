"""Supervise a worker that an engine has started. The launcher then decides when the worker hangs
and when it restarts, so reports, signals and the exit status are passed on."""

import json
import os
import signal
from contextlib import suppress
from functools import partial

from balancer.process import parent_death
from balancer.process.worker_reports import Report
from balancer.remote.supervisor.supervisor import KeyedWorker, Supervisor


class LaunchedSupervisor(Supervisor):
    """Ends with its first worker process. A negative ``exit_code`` is the number of a signal."""

    def attach(self, launcher_fd: int, launcher_pid: int | None, stop_signal: int) -> None:
        """Report on this descriptor, and end with the launcher. Call this before ``start``."""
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
    """End this process as the worker has ended."""
    if number != signal.SIGKILL:
        signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)
