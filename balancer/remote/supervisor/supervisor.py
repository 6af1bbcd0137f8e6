"""Keep one worker process running: end it if it hangs, and restart it if it ends."""

import signal
from collections.abc import Callable, Sequence
from time import monotonic

from balancer.process.event_loop import Loop
from balancer.remote.supervisor.worker_process import Report, WorkerProcess
from balancer.worker.exit_codes import EXIT_BOOT_ERROR
from balancer.worker.supervisor_files import socket_path

CHECK_INTERVAL_S = 0.1
HANG_GRACE_S = 1.0
"""How long a handler may run after the balancer has given up its worker."""
STACK_TIMEOUT_S = 1.0
RESTART_FIRST_S = 0.1
RESTART_MAX_S = 5.0


class Supervisor:
    """Has an ``exit_code`` after a stop, or if the first worker process never became ready."""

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
        self._worker: WorkerProcess | None = None
        self._was_ready = self._is_stopping = False
        self._pause_s = RESTART_FIRST_S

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
            self._worker = WorkerProcess(self._loop, self._command, self._on_report)
        except OSError as error:
            self._restart_or_end(EXIT_BOOT_ERROR, f"cannot start: {error}")
        else:
            self._watch(self._worker)

    def paths(self, secrets: Sequence[bytes]) -> list[str]:
        """Return the worker's Unix socket for each secret, or none while it is not ready."""
        if self._worker is None or not self._worker.is_ready or self._is_stopping:
            return []
        return [socket_path(self._worker.directory, secret) for secret in secrets]

    def _stop(self) -> None:
        """Let the worker answer its current request and end."""
        self._is_stopping = True
        if self._worker is None:
            self.exit_code = 0
        else:
            self._worker.process.terminate()
            self._log(f"worker {self._name} stops")

    def _interrupt(self) -> None:
        """Stop the worker, or kill it if it is stopping already."""
        if self._is_stopping and self._worker is not None:
            self._worker.process.kill()
        self._stop()

    def _abort(self) -> None:
        if self._worker is not None:
            self._worker.abort()

    def _on_report(self, report: Report) -> None:
        match report:
            case {"event": "ready"} if self._worker is not None:
                self._was_ready = self._worker.is_ready = True
                self._pause_s = RESTART_FIRST_S
                self._log(f"worker {self._name} is ready on {self._address}")
            case {"traceback": text}:
                self._log(text)
            case {"error": text}:
                self._log(f"error: {text}")

    def _watch(self, worker: WorkerProcess) -> None:
        if worker.process.poll() is not None:
            # One more turn of the loop reads the last report.
            self._loop.after(0.01, lambda: self._on_exit(worker))
            return
        if worker.aborted_at is None and self._hangs(worker):
            self._log(f"worker {self._name} hangs: the time of its request is over; its stack:")
            worker.abort()
        elif worker.aborted_at is not None and monotonic() > worker.aborted_at + STACK_TIMEOUT_S:
            worker.process.kill()
        self._loop.after(CHECK_INTERVAL_S, lambda: self._watch(worker))

    def _hangs(self, worker: WorkerProcess) -> bool:
        return monotonic() > worker.deadline.get() + HANG_GRACE_S

    def _on_exit(self, worker: WorkerProcess) -> None:
        worker.close()
        self._worker, code = None, worker.process.returncode
        how = f"exit code {code}" if code >= 0 else f"signal {-code} ({signal.strsignal(-code)})"
        self._restart_or_end(code, f"ended with {how}")

    def _restart_or_end(self, code: int, what: str) -> None:
        if self._is_stopping:
            self.exit_code = 0
        elif not self._was_ready:
            self._log(f"worker {self._name} {what}")
            self.exit_code = code if code > 0 else EXIT_BOOT_ERROR
        else:
            self._log(f"worker {self._name} {what}; it restarts in {self._pause_s:g} s")
            self._loop.after(self._pause_s, self.start)
            self._pause_s = min(RESTART_MAX_S, 2 * self._pause_s)
