"""Shed load: while a pool is behind (``pools/backlog.py``), refuse the requests that have waited
too long.

Otherwise an overloaded pool would only start requests whose time is almost over, and would answer
none of them in time.

A pool is behind from the moment that it has wasted work: a request has waited for more than half of
its timeout, and its deadline has then passed while a worker ran it. The pool stays behind until a
free worker finds no waiting request with a *similar* timeout, which is up to twice the timeout of
the missed request.

While the pool is behind, a request with a similar timeout may wait for only a share of its timeout,
at first a half. If a request waits for most of that share and still misses its deadline in a
worker, the share is halved. Otherwise jobs that need more than half of their timeout would never
finish.

- A free worker refuses the requests that have waited longer than the share allows, but never the
  last waiting request of a priority.
- A request that may already have run is never refused in this way. Nor is an item.
- A request with a session key may wait for the worker that its key prefers, although other workers
  are idle. If the option ``sticky_wait`` allows that for more than half of the timeout, an idle
  worker is no sign that the pool has caught up. The pool then stays behind while any request waits.

The rule has a price: each time that a pool falls behind, it may refuse quick requests that would
just have finished in time.
"""

from collections.abc import Iterable

from balancer.protocol.vocabulary import Reason
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.backlog import Backlog
from balancer.router.core.pools.pool import Pool
from balancer.router.core.pools.spare_slots import Spare
from balancer.router.core.requests.error_texts import OVERLOADED
from balancer.router.core.requests.queue import Queue
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests


def record_missed_deadline(request: Request, core: CoreState, queue: Queue) -> None:
    """Mark a pool as behind if its worker began this request too late to finish it."""
    worker = core.pools.find(request.runs.worker) if request.runs.worker is not None else None
    if worker is None or request.history.may_have_run or request.arrival.is_item:
        return
    if Spare.STARTING in worker.pool.spares.values():
        return  # a new worker is starting, with which the pool may keep up
    backlog = worker.pool.backlog or Backlog()
    if backlog.record_miss(request.runs.started_at - request.arrived_at, request.timeout_s):
        worker.pool.backlog = backlog
    end_backlog_if_idle(worker.pool, queue)


def end_backlog_if_idle(pool: Pool, queue: Queue) -> None:
    """Note that the pool has caught up, if one of its workers is idle.

    With a long ``sticky_wait``, requests may spend most of their time waiting for the worker of
    their session while other workers are idle. The pool has then caught up only if no request
    waits.
    """
    if pool.backlog is not None and pool.idle:
        wait_s = pool.limits.sticky_wait_s
        is_brief = wait_s is not None and wait_s <= pool.backlog.missed_timeout_s / 2
        if is_brief or not queue.count_in(pool):
            pool.backlog = None


def sheds(
    request: Request, pool: Pool, waiting: Iterable[Request], requests: Requests, now: float
) -> bool:
    """Refuse the request and return True, if the pool is behind and the request has waited too
    long. The free worker then takes another request of the same priority instead.

    ``waiting`` are the requests that the free worker could take. If none of them has a timeout
    similar to the missed one, the pool is not behind any more.
    """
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
    """Return True if the request is of the kind that this backlog may refuse: it is no item, and
    its timeout is similar to the missed one."""
    return not request.arrival.is_item and backlog.concerns(request.timeout_s)
