"""Name the ``try_timeout`` of a task in the error of a request that it has ended."""

from collections.abc import Mapping
from dataclasses import replace

from balancer.core.events import Reason, Refuse, Why
from balancer.wire.task_timeouts import TaskTimeouts

TimeoutsBySlot = Mapping[str, TaskTimeouts]

_CAUSED_BY_DEATHS = (Reason.EXHAUSTED, Reason.POISONED, Reason.RETRY_BUDGET)


def name_task_timeout(refusal: Refuse, route: str | None, timeouts: TimeoutsBySlot) -> Refuse:
    """Return the refusal, with the limit in its text if a worker died after that had passed."""
    if refusal.reason not in _CAUSED_BY_DEATHS:
        return refusal
    method = (route or "").rpartition("/")[2]
    for attempt in reversed(refusal.tried):
        limits_s = timeouts.get(attempt.worker, {})
        limit_s = limits_s.get(method, limits_s.get(""))
        if attempt.why is Why.DIED and limit_s is not None and attempt.took_s >= limit_s:
            text = (
                f"it took {attempt.worker} longer than @task(try_timeout={limit_s:g}): "
                "raise that limit, or see in the log where the function was"
            )
            return replace(refusal, detail=f"{refusal.detail}; {text}" if refusal.detail else text)
    return refusal
