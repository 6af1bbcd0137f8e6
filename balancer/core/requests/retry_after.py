"""Estimate when a refused client should try again."""

from balancer.core.events import Reason
from balancer.core.limits import Limits
from balancer.core.pools.pool import Pools


def retry_after_s(reason: Reason, limits: Limits, pools: Pools, waiting: int) -> float | None:
    """Return how soon a new request could expect an idle worker, or None if unknown. ``waiting`` is
    the number of requests in the queue."""
    if reason is Reason.NO_WORKERS:
        return limits.grace_s
    if reason in (Reason.QUEUE_FULL, Reason.QUEUE_TIMEOUT, Reason.CLIENT_LIMIT):
        service_s = max((pool.service.mean_s for pool in pools), default=0.0)
        waits_s = (waiting + 1) * service_s / max(1, pools.serving())
        return waits_s or None
    return None
