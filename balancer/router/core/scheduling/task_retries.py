"""Keep a request from the pools in which it has used up its ``@task(retries=…)``.

Their workers would decline it, and its error would then list attempts that never ran. Each worker
still checks its own limit, because during a deploy that may be lower than its pool's.
"""

from dataclasses import replace

from balancer.router.core.pools.pool import Pool
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.scheduling.attempts import count_declined


def has_used_retries(request: Request, pool: Pool) -> bool:
    """Return True if this pool runs the request no more. A running attempt counts as a run."""
    retries = _retries(request, pool)
    return retries is not None and request.runs.attempts - count_declined(request, pool) > retries


def skip_pools_without_retries(request: Request) -> bool:
    """Exclude the pools that run the request no more. Return True if there was such a pool."""
    pools = [pool for pool in request.placement.pools_left() if has_used_retries(request, pool)]
    for pool in pools:
        request.placement.excluded_pools |= {pool.name}
        request.history = replace(request.history, used_retries=_retries(request, pool))
    return bool(pools)


def _retries(request: Request, pool: Pool) -> int | None:
    limits = pool.functions and pool.functions.retries
    if not limits:
        return None
    return limits.get((request.arrival.route or "").rpartition("/")[2], limits.get(""))
