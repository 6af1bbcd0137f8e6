"""The deadline of an *item*: one of many jobs that a client sends together, as with ``map``.

An item pays only for its own time. Its clock starts with an attempt, and is reset if that attempt
fails through no fault of the item. While the clock stands, the item waits without a deadline for a
worker that is busy or loading, and for one timeout if it has no such worker.

A pool without such a worker has an *outage*, during which plain requests are refused early. An item
is refused like them only once the outage is one timeout old. So a batch outlasts a short outage,
and a broken cluster ends it after one timeout in all.
"""

from dataclasses import replace
from math import inf

from balancer.core.core_state import CoreState
from balancer.core.events import AttemptFailure
from balancer.core.pools.pool import Pools, Worker
from balancer.core.pools.worker_states import State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.timers import Timers

LOST_HOSTS_MAX = 3
"""How many lost hosts reset an item's clock. Such a loss is no strike, so without this limit an
item that freezes every machine would never end."""
_NOT_ITS_TIME = {AttemptFailure.EMPTY, AttemptFailure.UNDELIVERED, AttemptFailure.DIED}


def start_clock(item: Request, timers: Timers, now: float) -> None:
    """Give the item its whole timeout from now on, unless its clock runs already."""
    if item.awaits_clock:
        item.deadline = now + item.timeout_s
        timers.set_deadline(item.id, item.deadline)


def count_lost_host(item: Request, worker: Worker, now: float) -> None:
    """Record that the host of the item's worker fell silent. The item may go from one worker of
    that host to the next, so the host counts again only if this worker was heard of since."""
    host, lost = worker.host or worker.slot, item.history.lost_hosts
    if not any(name == host and worker.idle_since <= at for name, at in lost):
        item.history = replace(item.history, lost_hosts=(*lost, (host, now)))


def charge_attempt(item: Request, failure: AttemptFailure) -> None:
    """Reset the item's clock after a failed attempt, or let it run from now on for good."""
    lost_hosts = len(item.history.lost_hosts)
    is_neighbours = failure is AttemptFailure.TIMEOUT and item.runs.was_shared
    is_excused = (failure in _NOT_ITS_TIME or is_neighbours) and lost_hosts <= LOST_HOSTS_MAX
    keeps = item.history.keeps_deadline or item.placement.is_final or not is_excused
    item.history = replace(item.history, keeps_deadline=keeps)
    if not (keeps or item.runs.has_running_attempt or item.runs.overdue):
        item.deadline = inf


def limit_wait(item: Request, core: CoreState, now: float) -> None:
    """Set the deadline of an item that has to wait. While the item also waits for the late answer
    of a blocked worker, it keeps the deadline of that attempt."""
    if not item.awaits_clock or item.runs.overdue:
        return
    placement = item.placement
    workers = (one for pool in placement.pools_left() for one in pool.workers.values())
    if any(one.slot not in placement.excluded and _will_serve(one, core.pools) for one in workers):
        item.deadline = inf
    elif item.deadline == inf:
        start_clock(item, core.timers, now)


def record_outages(pools: Pools, now: float) -> None:
    """Note when the outage of each pool began. Only a ready worker ends it, or processes that load
    and fail again and again would hold a batch for ever."""
    for pool in pools:
        if pool.serving:
            pool.outage_since = None
        elif pool.outage_since is None:
            is_out = not any(_will_serve(one, pools) for one in pool.workers.values())
            pool.outage_since = now if is_out else None


def bears_outage_until(item: Request) -> float:
    """Return when the latest outage among the item's pools is one timeout old."""
    starts = [pool.outage_since for pool in item.placement.pools_left()]
    return max([at for at in starts if at is not None], default=-inf) + item.timeout_s


def _will_serve(worker: Worker, pools: Pools) -> bool:
    """Return True if the worker is idle, busy or loading. A worker that does not reply counts only
    if it can be killed, because it will then reply or be replaced."""
    if worker.state is State.DOWN:
        return pools.loading.get(worker.slot, worker.is_ours)
    if worker.state is State.OVERDUE:
        return worker.can_be_killed
    return worker.state is not State.CONNECTING or worker.is_ours
