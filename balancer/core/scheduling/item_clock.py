"""The deadline of an *item*: one of many jobs that a client sends together, as with ``map``.

An item may wait behind the other jobs for much longer than its timeout, although nothing is wrong.
So its timeout begins when its work begins. It has no deadline while it waits for a busy worker, and
an attempt that was declined or not delivered is no work.

An item that has no worker to wait for gets a deadline, too, and loses it when a worker is back.
"""

from math import inf

from balancer.core.pools.worker_states import IN_ROTATION, State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.timers import Timers


def start_clock(item: Request, timers: Timers, now: float) -> None:
    """Give the item its whole timeout from now on, unless its work has begun."""
    if not item.has_begun:
        item.deadline = now + item.timeout_s
        timers.set_deadline(item.id, item.deadline)


def limit_wait(item: Request, timers: Timers, now: float) -> None:
    """Let a queued item wait for a busy worker without a limit, and otherwise for one timeout."""
    if not item.has_begun and _has_busy_worker(item):
        item.deadline = inf
    elif item.deadline == inf:
        start_clock(item, timers, now)


def _has_busy_worker(item: Request) -> bool:
    """Return True if a worker that may get the item is in rotation. A worker that hangs in another
    request counts, too, if the cluster will replace it."""
    placement = item.placement
    for pool in placement.pools:
        if pool.name not in placement.excluded_pools:
            for worker in pool.workers.values():
                is_replaced = worker.state is State.OVERDUE and worker.can_be_killed
                if (worker.state in IN_ROTATION or is_replaced) and (
                    worker.slot not in placement.excluded
                ):
                    return True
    return False
