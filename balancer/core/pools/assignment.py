"""What a worker is busy with: one request or a batch, and how long that may take."""

from dataclasses import dataclass
from math import inf

from balancer.core.events import RequestId
from balancer.core.limits import Limits
from balancer.core.timers import Alarm


@dataclass(slots=True)
class Assignment:
    """The request or batch that a worker is running, with its start time and its time limits."""

    requests: tuple[RequestId, ...]
    """One request, or those of a batch in their order."""
    started_at: float
    expires_at: float
    limits: Limits
    """The limits at the start of the attempt. A new configuration does not change them."""
    is_last_resort: bool
    """True if the worker was ejected when it got the requests."""
    counts_as_sample: bool = True
    """True if the time that this takes counts for the estimated time per request."""
    own_try_timeout_s: float | None = None
    """The timeout of an attempt that the requests name themselves, if they do."""
    task_timeout_s: float = inf
    """The ``try_timeout`` of the task that runs. Nothing extends it, and it has no grace period."""
    kept_for_s: float = 0.0
    """How long the worker keeps its slot, with ``keeps_slow_workers``. Otherwise 0."""
    teaches_timeout: bool = True
    """False if a long duration must not delay the failover of the pool's later requests."""
    is_replaced: bool = False
    """True if another process was requested for the worker's slot. The worker may finish."""
    timer_late_s: float = 0.0
    """How late the timeout was noticed, because our own process was paused."""
    alarm: Alarm | None = None
    """The timer that kills the worker. It is set when the attempt has timed out."""

    @property
    def task_ends_at(self) -> float:
        """Return when the running function exceeds its ``@task(try_timeout=…)``."""
        return self.started_at + self.task_timeout_s

    @property
    def had_full_timeout(self) -> bool:
        """Return True if the worker had at least the configured ``try_timeout_s``. A client may ask
        for a shorter timeout. A worker that exceeds only that one is not counted as failing."""
        return self.expires_at >= self.started_at + self.limits.try_timeout_s

    @property
    def has_overtime(self) -> bool:
        """Return True if the worker may finish after its timeout, while a client waits for it."""
        return self.limits.overtime and self.own_try_timeout_s is None

    @property
    def reclaim_at(self) -> float:
        """Return when the worker is to be replaced if it is still busy with these requests.

        A client that waits for less than a usual attempt does not make this earlier. A client that
        names its own timeout for the attempt does.
        """
        usual_s, own_s = self.kept_for_s or self.limits.try_timeout_s, self.own_try_timeout_s
        ends_at = self.started_at + (usual_s if own_s is None else min(usual_s, own_s))
        if own_s is None or own_s > usual_s:
            ends_at = ends_at if self.has_overtime else max(ends_at, self.expires_at)
        return ends_at + self.limits.hang_kill_after_s + self.timer_late_s
