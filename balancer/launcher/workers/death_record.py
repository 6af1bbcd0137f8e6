"""The last death of a slot's process, and the delay before the next start."""

import random
import time

from balancer.launcher.workers.worker_process import WorkerProcess
from balancer.process.restart_policy import (
    DELAY_MAX_S,
    READY_LONG_ENOUGH_S,
    RestartCause,
    RestartPolicy,
)


class DeathRecord:
    """Record the deaths of one slot's processes and decide when the next process starts."""

    def __init__(self) -> None:
        self.restarts = 0
        self.last_death = ""
        self.died_at = 0.0
        self.restart_cause = RestartCause.STARTUP
        """Cause of the last death. Restarts are counted by cause."""
        self.stack = ""
        """Stack of the last process if it hung; kept until another process is in rotation."""
        self._policy = RestartPolicy()
        self._successor_policy = RestartPolicy()
        """Kept separately, because a successor that cannot start is no failure of the slot: its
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
        if process.restart_cause is RestartCause.BY_HAND or process.recycle_reason:
            # A process that was killed by hand, or that had asked to be replaced, is no sign that
            # the worker cannot start or keep running. So the next one starts without a delay.
            self._ready_for_s = READY_LONG_ENOUGH_S

    def record_start_error(self, trouble: str) -> None:
        """Record that the system could not start a process."""
        self.last_death, self.restart_cause = trouble, RestartCause.STARTUP
        self.died_at = time.monotonic()
        self._ready_for_s, self._held_request = None, False

    def delay_s(self) -> float | None:
        """Return the delay before the next start, and count that start as a restart. Return None if
        the slot has failed for good."""
        delay_s = self._policy.delay_s(
            self.died_at,
            ready_for_s=self._ready_for_s,
            held_request=self._held_request,
            jitter=random.uniform(-1, 1),
        )
        self.restarts += delay_s is not None
        return delay_s

    def successor_delay_s(self) -> float:
        """Return the delay before the next attempt after a successor has failed."""
        delay_s = self._successor_policy.delay_s(
            time.monotonic(), ready_for_s=None, held_request=False, jitter=random.uniform(-1, 1)
        )
        return DELAY_MAX_S if delay_s is None else delay_s

    def forget_failures(self) -> None:
        """Forget earlier failures, because a new process has taken over the slot."""
        self._policy = RestartPolicy()
        self._successor_policy = RestartPolicy()
