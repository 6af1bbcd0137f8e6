"""Shed load: while a pool is behind, refuse the requests that wait for too long.

Otherwise an overloaded pool is busy only with requests whose time is almost over, and answers none.

A pool is behind from the moment that work is wasted: a request waited for more than half of its
time, and its deadline passed while a worker ran it. That lasts until a free worker finds no request
with a similar timeout. Meanwhile no such request is to wait for more than half of its time.
"""

from collections.abc import Iterable

from balancer.core.events import Reason
from balancer.core.pools.backlog import Backlog
from balancer.core.pools.pool import Pool, Pools
from balancer.core.requests.error_texts import OVERLOADED
from balancer.core.requests.queue import Queue
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests


def record_missed_deadline(request: Request, pools: Pools, now: float) -> None:
    """Mark a pool as behind if its worker began this request too late to finish it."""
    member = pools.find(request.worker) if request.worker is not None else None
    if member is None or member.pool.idle or not _is_late(request, request.tried_at):
        return
    backlog = member.pool.backlog = member.pool.backlog or Backlog(now)
    backlog.missed_timeout_s = max(backlog.missed_timeout_s, request.timeout_s)


def end_backlog_if_idle(pool: Pool) -> None:
    """Note that the pool has caught up, if a worker has found nothing to do."""
    if pool.idle:
        pool.backlog = None


def gives_way(request: Request, pool: Pool, waiting: Iterable[Request], now: float) -> bool:
    """Return True if a free worker is to pass over this request for another of its priority.
    ``waiting`` are the requests that the worker could take."""
    backlog = pool.backlog
    if backlog is None:
        return False
    if not backlog.concerns(request.timeout_s):
        if not any(backlog.concerns(one.timeout_s) for one in waiting):
            pool.backlog = None
        return False
    others = (one for one in waiting if one is not request and not one.is_deferred)
    return _is_late(request, now) and any(one.priority == request.priority for one in others)


def is_too_far_back(request: Request, pool: Pool, queue: Queue, now: float) -> bool:
    """Return True if more requests wait ahead of this new one than the pool has workers, and than
    they began in the last half of its timeout."""
    backlog = pool.backlog
    if backlog is None or request.attempts or not backlog.concerns(request.timeout_s):
        return False
    ahead = queue.count_ahead(request, pool)
    return ahead > pool.serving and backlog.has_begun_fewer(ahead, now - request.timeout_s / 2)


def shed(request: Request, requests: Requests, now: float) -> None:
    """Refuse a request because of overload. The queue holds about half a timeout of work."""
    requests.refuse(request, Reason.QUEUE_FULL, now, OVERLOADED, request.timeout_s / 2)


def _is_late(request: Request, starts_at: float) -> bool:
    """Return True if a request that has not run yet begins after half of its time."""
    return starts_at > request.arrived_at + request.timeout_s / 2 and not request.may_have_run
