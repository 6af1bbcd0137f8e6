"""Shed load: while a pool is behind, refuse the requests that wait for too long.

Otherwise an overloaded pool is busy only with requests whose time is almost over, and answers none.

A pool is behind from the moment that work is wasted: a request waited for more than half of its
time, and its deadline passed while a worker ran it. That lasts until a free worker finds no request
with a similar timeout: up to twice the missed one. Meanwhile no such request is to wait for more
than half of its time. If one waits for most of that and still misses its deadline in a worker, the
share is halved again, or jobs that need more than half of their time would never finish.

- A free worker refuses the requests that have waited longer, but never the last one of a priority.
- A request that may have run is never refused like this. Nor is an item, whose wait costs it no
  time.
- With a ``sticky_wait`` above half of the timeout, a pool stays behind while any request waits.

Each time that a pool falls behind, it may refuse quick requests that would just have ended in time.
"""

from collections.abc import Iterable

from balancer.core.core_state import CoreState
from balancer.core.default_limits import Limits
from balancer.core.events import Reason
from balancer.core.pools.backlog import Backlog
from balancer.core.pools.pool import Pool
from balancer.core.pools.spare_slots import Spare
from balancer.core.requests.error_texts import OVERLOADED
from balancer.core.requests.queue import Queue
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests


def record_missed_deadline(request: Request, core: CoreState, queue: Queue, now: float) -> None:
    """Mark a pool as behind if its worker began this request too late to finish it."""
    worker = core.pools.find(request.runs.worker) if request.runs.worker is not None else None
    if worker is None or request.history.may_have_run or request.arrival.is_item:
        return
    if Spare.STARTING in worker.pool.spares.values():
        return  # the pool grows before it sheds
    backlog = worker.pool.backlog or Backlog()
    if backlog.record_miss(request.runs.started_at - request.arrived_at, request.timeout_s):
        worker.pool.backlog = backlog
    end_backlog_if_idle(worker.pool, queue, core.limits)


def end_backlog_if_idle(pool: Pool, queue: Queue, limits: Limits) -> None:
    """Note that the pool has caught up if a worker is idle, unless requests may wait for most of
    their time for the worker of their session."""
    if pool.backlog is not None and pool.idle:
        wait_s = limits.sticky_wait_s
        is_brief = wait_s is not None and wait_s <= pool.backlog.missed_timeout_s / 2
        if is_brief or not queue.count_in(pool):
            pool.backlog = None


def sheds(
    request: Request, pool: Pool, waiting: Iterable[Request], requests: Requests, now: float
) -> bool:
    """Refuse the request and return True if it has waited too long, so that a free worker takes
    another of its priority. ``waiting`` are the requests that the worker could take."""
    backlog = pool.backlog
    if backlog is None:
        return False
    if not _concerns(backlog, request):
        if not any(_concerns(backlog, one) for one in waiting):
            pool.backlog = None
        return False
    waited_s = now - request.arrived_at
    if request.history.may_have_run or waited_s <= backlog.share * request.timeout_s:
        return False
    priority = request.arrival.priority
    if not any(one is not request and one.arrival.priority == priority for one in waiting):
        return False
    requests.refuse(request, Reason.QUEUE_FULL, now, OVERLOADED, is_overload=True)
    return True


def _concerns(backlog: Backlog, request: Request) -> bool:
    return not request.arrival.is_item and backlog.concerns(request.timeout_s)
