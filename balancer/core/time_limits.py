"""The three instants of an attempt. No other code computes them.

- **Move on:** the request may go to another worker. That is after the *limit* of the attempt, which
  is ``try_timeout`` unless the pool has lately answered a longer job.
- **Replace:** a new process starts beside this one, if this one can take no other request. That is
  ``hang_kill_after`` after the limit.
- **End:** the task is cancelled, or the process is killed. That is at the same time, but with
  ``overtime`` not before the client has stopped waiting.

The ``try_timeout`` of a task brings all three forward. ``outcomes/timeouts.py`` acts on them, and
``docs/reference/time-limits.md`` has the table for all kinds of attempts.
"""

from dataclasses import dataclass
from math import inf

from balancer.core.default_limits import Limits

LONG_FACTOR = 2
"""An attempt may take this many times as long as the longest job that was answered."""
LONG_MEMORY_S = 3600.0
"""How long it is remembered that a job took longer than ``try_timeout``."""


@dataclass(slots=True)
class AttemptLimits:
    """What the settings and the request say about one attempt. A reload does not change them."""

    configured: Limits
    started_at: float
    deadline: float
    timeout_s: float
    """The whole time of the request."""
    own_try_timeout_s: float | None = None
    """Set if the call has asked for another ``try_timeout`` than the pool's."""
    task_timeout_s: float = inf
    is_exclusive: bool = False
    """True if no second worker may run the request beside this one."""
    is_next_chunk: bool = False
    may_be_silent: bool = False
    """True for the next chunk of a stream that may wait for events, in a lane."""

    @property
    def has_overtime(self) -> bool:
        """Return True if the worker may finish after the limit, while a client waits for it."""
        return self.configured.overtime and self.own_try_timeout_s is None

    @property
    def keeps_slow_worker(self) -> bool:
        """Return True if the worker has as long as a whole request, even if its client leaves."""
        return self.configured.keeps_slow_workers and self.own_try_timeout_s is None

    @property
    def stays_with_worker(self) -> bool:
        """Return True if the request does not move on before its deadline."""
        return (
            self.is_exclusive
            or (self.is_next_chunk and self.keeps_slow_worker)
            or self.may_be_silent
        )

    def exceeds_task_limit(self, now: float) -> bool:
        return now >= self.started_at + self.task_timeout_s


@dataclass(slots=True)
class Instants:
    move_on_at: float
    replace_at: float
    end_at: float


def instants(
    attempt: AttemptLimits,
    longest_s: float = 0.0,
    *,
    is_awaited: bool = True,
    paused_s: float = 0.0,
) -> Instants:
    """Return the instants of an attempt, in a pool whose longest job took ``longest_s``.

    A run that no client awaits any more has the limit of a new call. So a second run can finish
    after the first has answered. No worker loses the time for which the balancer was paused.
    """
    limits = attempt.configured
    started_at = attempt.started_at
    deadline = attempt.deadline
    time_left_s = deadline - started_at if is_awaited else attempt.timeout_s
    limit_s = limits.try_timeout_s
    has_overtime = limits.overtime
    if attempt.own_try_timeout_s is not None:
        limit_s = min(attempt.own_try_timeout_s, max(limit_s, deadline - started_at))
        has_overtime = False
    elif longest_s and has_overtime and longest_s < time_left_s:
        # The other half of the spare time is for the next worker, in case this one hangs.
        halfway_s = (longest_s + time_left_s) / 2
        limit_s = max(limit_s, min(LONG_FACTOR * longest_s, halfway_s))

    limit_at = started_at + limit_s
    if (attempt.is_exclusive or attempt.is_next_chunk) and attempt.stays_with_worker:
        limit_at = max(limit_at, deadline)
    move_on_at = min(limit_at, deadline)
    if attempt.keeps_slow_worker:
        limit_at = started_at + _app_time_s(attempt)
    replace_at = limit_at + limits.hang_kill_after_s + paused_s
    end_at = max(deadline, replace_at) if has_overtime and is_awaited else replace_at

    task_ends_at = started_at + attempt.task_timeout_s
    if task_ends_at < end_at:
        return Instants(min(move_on_at, task_ends_at), min(replace_at, task_ends_at), task_ends_at)
    return Instants(move_on_at, replace_at, end_at)


def given_up_at(
    attempt: AttemptLimits, move_on_at: float, is_ours: bool, has_supervisor: bool
) -> float:
    """Return the time limit that the worker is told. ``current().remaining_s()`` counts down to it,
    and the supervisor of a remote worker kills the worker after it."""
    at = attempt.deadline
    if has_supervisor and attempt.keeps_slow_worker:
        at = attempt.started_at + _app_time_s(attempt)
    elif attempt.own_try_timeout_s is not None or not attempt.configured.overtime:
        if is_ours:
            at = move_on_at
        elif has_supervisor:
            at = min(at, move_on_at + attempt.configured.hang_kill_after_s)
    task_ends_at = attempt.started_at + attempt.task_timeout_s
    return min(at, task_ends_at)


def limits_of_closing(limits: Limits, now: float) -> AttemptLimits:
    """Return the terms for a worker that is to end its stream. No request waits for that."""
    timeout_s = limits.deadline_s if limits.keeps_slow_workers else limits.try_timeout_s
    return AttemptLimits(limits, now, now + timeout_s, timeout_s, is_next_chunk=True)


def _app_time_s(attempt: AttemptLimits) -> float:
    return max(attempt.configured.deadline_s, attempt.timeout_s)


class LongestJob:
    """A pool's memory: the longest job that it has answered after ``try_timeout``. It is forgotten
    an hour after the last job that took at least half as long."""

    __slots__ = ("_forgotten_at", "_took_s")

    def __init__(self) -> None:
        self._took_s = 0.0
        self._forgotten_at = 0.0

    def took_s(self, now: float) -> float:
        """Return how long that job took, or 0 if there is none."""
        return self._took_s if now <= self._forgotten_at else 0.0

    def record(self, attempt: AttemptLimits, now: float) -> None:
        """Record that a worker has replied. A slow POST does not delay the failover of a GET."""
        elapsed_s = now - attempt.started_at
        if elapsed_s > attempt.configured.try_timeout_s and not attempt.stays_with_worker:
            longest_s = self.took_s(now)
            if LONG_FACTOR * elapsed_s >= longest_s:
                self._took_s = max(elapsed_s, longest_s)
                self._forgotten_at = now + LONG_MEMORY_S
