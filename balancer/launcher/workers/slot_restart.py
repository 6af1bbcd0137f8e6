"""Start a slot's next process after a death: the delay, its timer, and the lines for the log.

``WorkerSlot`` decides whether there is a restart, and changes its own state. The delay comes from
the slot's ``DeathRecord``. It grows while processes keep failing, and most lines are then left out.
"""

from collections.abc import Callable
from time import monotonic

from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.death_record import DeathRecord
from balancer.launcher.workers.worker_log import WorkerLog
from balancer.launcher.workers.worker_process import WorkerProcess
from balancer.process.event_loop import ResettableTimer
from balancer.process.restart_policy import describe_delay


class SlotRestart:
    """The restarts of one slot. At most one is scheduled at a time."""

    def __init__(self, deaths: DeathRecord, log: WorkerLog, context: LauncherContext) -> None:
        self._deaths = deaths
        self._log = log
        self._context = context
        self._timer = ResettableTimer(context.loop)
        self._has_ever_booted = False

    # --- the timer --------------------------------------------------------------------------------

    @property
    def due_at(self) -> float | None:
        """When the next process starts, while a restart is scheduled."""
        return self._timer.due_at

    def schedule(
        self, delay_s: float, *, at_once: Callable[[], None], later: Callable[[], None]
    ) -> str:
        """Call ``later`` after the delay, or ``at_once`` if there is none. Return that as text for
        the log."""
        if delay_s == 0:
            at_once()
        else:
            self._timer.set(delay_s, later)
        return f"restarting {describe_delay(delay_s)}{self._deaths.policy.log_note}"

    def cancel(self) -> None:
        self._timer.cancel()

    # --- how long the starts have failed ----------------------------------------------------------

    def has_used_up_grace(self) -> bool:
        """Return True if requests have waited long enough for a worker that cannot start. A short
        failure costs no request."""
        is_repeated = self._deaths.policy.failed_starts > 1
        return is_repeated and self._down_s() >= self._context.config.limits.grace_s

    def has_outlasted_demand(self) -> bool:
        """Return True if the worker has been down for as long as an idle one of a range stays."""
        return self._down_s() >= self._context.config.limits.scale_down_after_s

    def _down_s(self) -> float:
        return monotonic() - self._deaths.down_since

    # --- the log ----------------------------------------------------------------------------------

    def note_boot(self) -> None:
        """Note that the handler has been loaded in this slot. From now on every death is news."""
        self._has_ever_booted = True

    def log_death(self, process: WorkerProcess, next_step: str) -> None:
        deaths = self._deaths
        if deaths.stack:
            self._log.publish_stack(deaths.stack, process.end.held_request)
        # The error of a handler that cannot start is in the log already. How its first process
        # ended adds nothing.
        is_news = self._has_ever_booted or not process.boot.error or deaths.restarts > 1
        if is_news and deaths.policy.must_log:
            self._log.write_death(process, next_step)

    def log_start_error(self, trouble: str, next_step: str) -> None:
        if self._deaths.policy.must_log:
            self._log.write(f"{trouble}; {next_step}", "warning", event="died")
