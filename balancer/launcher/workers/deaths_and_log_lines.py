"""Record the deaths of a worker's processes, delay its restarts, and write its log lines."""

import time
from typing import Any

from balancer.launcher.log import Console
from balancer.launcher.workers.worker_process import WorkerProcess
from balancer.process.restart_policy import READY_LONG_ENOUGH_S, RestartCause, RestartPolicy


class DeathRecord:
    """Record the deaths of one worker's processes and decide when the next process starts."""

    def __init__(self) -> None:
        self.restarts = 0
        self.last_death = ""
        self.died_at = 0.0
        self.down_since = time.monotonic()
        """When the last process ended that had been ready, or when the worker was added."""
        self.restart_cause = RestartCause.STARTUP
        """Cause of the last death. Restarts are counted by cause."""
        self.stack = ""
        """Stack of the last process if it hung; kept until another process is in rotation."""
        self.policy = RestartPolicy()
        self.successor_policy = RestartPolicy()
        """Kept separately, because a replacement that cannot start is no failure of the slot: its
        current process keeps running."""
        self._ready_for_s: float | None = None
        self._held_request = False

    def record_death(self, process: WorkerProcess) -> None:
        """Record the end of a process."""
        self.last_death = process.kill_reason or process.cause
        self.restart_cause = process.restart_cause
        self.died_at, booted_at = process.died_at, process.booted_at
        self.stack = "\n".join(process.stack)
        self._ready_for_s = None if booted_at is None else process.died_at - booted_at
        self._held_request = process.held_request is not None
        if booted_at is not None:
            self.down_since = process.died_at
        if process.restart_cause is RestartCause.BY_HAND or process.recycle_reason:
            # A process that was killed by hand, or that had asked to be replaced, is no sign that
            # the worker cannot start or keep running. So the next one starts without a delay.
            self._ready_for_s = READY_LONG_ENOUGH_S

    def record_start_error(self, trouble: str) -> None:
        """Record a failed start that is known only by this text."""
        self.last_death, self.restart_cause = trouble, RestartCause.STARTUP
        self.died_at = time.monotonic()
        self._ready_for_s, self._held_request = None, False

    def delay_s(self) -> float:
        """Return the delay before a dead worker is started again, and count that restart."""
        self.restarts += 1
        return self.policy.delay_s(self.died_at, self._ready_for_s, held_request=self._held_request)

    def forget_failures(self) -> None:
        """Forget the worker's earlier failures, because a new process has taken over."""
        self.policy = RestartPolicy()
        self.successor_policy = RestartPolicy()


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
        """Log that a worker process can take requests: for the first time, after a restart, or
        after the balancer has reconnected to it."""
        if was_in_rotation:
            text = "linked again"
        elif death_record.restarts:
            text = f"back after {_ms_since(death_record.died_at)} ms"
        else:
            text = f"ready after {_ms_since(process.started_at)} ms"
        self.write(f"{text} (pid {process.pid})", event="ready", pid=process.pid)

    def write_replaced(self, process: WorkerProcess, old: WorkerProcess | None, why: str) -> None:
        """Log that a worker's new process has taken over, from an old one if there was one."""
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
        """Log that a replaced or drained process was killed or crashed instead of stopping."""
        self.write(f"{_describe_end(process)}; it was leaving", "warning")

    def publish_stack(self, stack: str, request: str | None) -> None:
        """Publish the stack of a hung process as an event. The log has it already, because the
        process has printed it."""
        self._console.publish(
            self._worker, stack, "warning", worker=self._worker, event="stack", request=request
        )


def _describe_end(process: WorkerProcess) -> str:
    """Return how and why a process ended."""
    lived_s = process.died_at - process.started_at
    text = f"{process.cause} after {lived_s:.1f} s"
    if process.pid is not None:
        text += f" (pid {process.pid})"
    if why := process.kill_reason or process.boot_error:
        return f"{text}: {why}"
    if process.held_request:
        return f"{text} while it held request {process.held_request}"
    return text


def _ms_since(instant: float) -> int:
    return round((time.monotonic() - instant) * 1000)
