"""Decide whether a run that is ended may unwind, which runs its ``finally`` and ``with`` blocks.

It may if each of its requests is over or cannot run again. Otherwise a ``finally`` could delete the
input of the next run. A process with lanes never unwinds, and neither does one whose request the
core does not know, because an earlier balancer has sent it.
"""

from balancer.core.pools.pool import Worker
from balancer.core.requests.request_lifecycle import Request
from balancer.core.scheduling.attempts import count_declined


def is_last_run(request: Request, worker: Worker) -> bool:
    """Return True if no other worker runs this open request, and none will after this one."""
    runs = request.runs
    beside = runs.other_attempt.worker if runs.other_attempt is not None else None
    if any(one not in (None, worker.id) for one in (runs.worker, beside, *runs.overdue)):
        return False
    return request.arrival.once or _has_used_retries(request, worker)


def _has_used_retries(request: Request, worker: Worker) -> bool:
    """Return True if every further worker declines the request because of ``@task(retries=…)``.
    The handler of another pool may not."""
    limits = worker.task_retries or {}
    retries = limits.get((request.arrival.route or "").rpartition("/")[2], limits.get(""))
    if retries is None or request.placement.pools != (worker.pool,):
        return False
    return request.runs.attempts - count_declined(request, worker.pool) > retries
