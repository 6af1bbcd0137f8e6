"""The log lines about one worker: what happened to its process, and what follows."""

import time
from typing import Any

from balancer.launcher.log import Console
from balancer.launcher.workers.death_record import DeathRecord
from balancer.launcher.workers.worker_process import WorkerProcess
from balancer.process.restart_policy import RestartCause


class WorkerLog:
    """Write log lines that carry the worker's name."""

    def __init__(self, worker: str, console: Console) -> None:
        self._worker = worker
        self._console = console

    def write(self, text: str, level: str = "info", **fields: Any) -> None:
        self._console.write(self._worker, text, level, worker=self._worker, **fields)

    def write_ready(
        self, process: WorkerProcess, death_record: DeathRecord, *, was_in_rotation: bool
    ) -> None:
        """Log that a process is in rotation: for the first time, after a restart, or again after it
        had lost its link."""
        if was_in_rotation:
            text = "linked again"
        elif death_record.restarts:
            text = f"back after {_ms_since(death_record.died_at)} ms"
        else:
            text = f"ready after {_ms_since(process.started_at)} ms"
        self.write(f"{text} (pid {process.pid})", event="ready", pid=process.pid)

    def write_replaced(self, process: WorkerProcess, old: WorkerProcess | None, why: str) -> None:
        """Log that a process has taken over from an old one, or has filled an empty slot."""
        what, old_pid = ("replaced", f" for {old.pid}") if old is not None else ("filled", "")
        took_ms = _ms_since(process.started_at)
        text = f"{what} after {took_ms} ms (pid {process.pid}{old_pid}): {why}"
        self.write(text, event="replaced", pid=process.pid)

    def write_death(self, process: WorkerProcess, next_step: str) -> None:
        is_wanted = process.restart_cause is RestartCause.RECYCLED
        self.write(
            f"{_describe_end(process)}; {next_step}",
            "info" if is_wanted else "warning",
            event="died",
            pid=process.pid,
            request=process.held_request,
            cause=process.cause,
        )

    def write_death_while_leaving(self, process: WorkerProcess) -> None:
        """Log that a process that was to finish its last request did not end by itself."""
        self.write(f"{_describe_end(process)}; it was leaving", "warning")

    def publish_stack(self, stack: str, request: str | None) -> None:
        """Record the stack of a hung process for subscribers. The log has it already, because the
        process has printed it."""
        self._console.publish(
            self._worker, stack, "warning", worker=self._worker, event="stack", request=request
        )


def _describe_end(process: WorkerProcess) -> str:
    """Return how and why a process ended."""
    lived_s = process.died_at - process.started_at
    text = f"{process.cause} after {lived_s:.1f} s (pid {process.pid})"
    if process.kill_reason:
        return f"{text}: {process.kill_reason}"
    if process.held_request:
        return f"{text} while it held request {process.held_request}"
    return text


def _ms_since(instant: float) -> int:
    return round((time.monotonic() - instant) * 1000)
