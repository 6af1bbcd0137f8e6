"""The deadline of an *item*: one of many jobs that a client sends together, as with ``map``.

An item may wait behind the other jobs for much longer than its timeout, although nothing is wrong.
So its timeout begins when its work begins. An item has no deadline while it waits for a busy
worker. An attempt that was declined or not delivered does not count as the beginning of its work.

If none of its workers is up, an item would wait for ever. So it gets a deadline then, too, which is
removed again when a worker is back.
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
    """Set the deadline of an item that has to wait. If its work has not begun and it waits for a
    busy worker, it has no deadline. Otherwise it keeps its deadline, or gets one timeout from
    now."""
    if not item.has_begun and _has_busy_worker(item):
        item.deadline = inf
    elif item.deadline == inf:
        start_clock(item, timers, now)


def _has_busy_worker(item: Request) -> bool:
    """Return True if a worker that may get the item is idle or busy. A worker that has timed out on
    another request counts, too, if it can be killed, because it will then reply or be replaced."""
    placement = item.placement
    for pool in placement.pools:
        if pool.name not in placement.excluded_pools:
            for worker in pool.workers.values():
                is_replaced = worker.state is State.OVERDUE and worker.can_be_killed
                will_be_free = worker.state in IN_ROTATION or is_replaced
                if will_be_free and worker.slot not in placement.excluded:
                    return True
    return False
