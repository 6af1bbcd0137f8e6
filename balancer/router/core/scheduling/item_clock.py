"""The deadline of an item.

An item may wait long behind the other jobs, so its timeout does not begin when it arrives. The
timeout (the item's *clock*) starts with an attempt. It is reset if that attempt fails through no
fault of the item. While the clock is not running, the item waits without a deadline if it has a
worker that is busy or still loading its handler. If it has no such worker, it waits for the length
of one timeout.

A pool without such a worker has an *outage*, during which ordinary requests are refused before
their deadlines. An item is refused in that way only once the outage has lasted as long as the
item's timeout. So a ``map`` survives a short outage. And if the cluster stays broken, the whole
``map`` fails after one timeout, instead of each item waiting for a timeout of its own.
"""

from dataclasses import replace
from math import inf

from balancer.protocol.vocabulary import AttemptFailure
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.all_pools import Pools
from balancer.router.core.pools.pool import Worker
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.timers import Timers

LOST_HOSTS_MAX = 3
"""How many times an item's clock is reset because the machine that ran it stopped responding. Such
a loss is not blamed on the item, so without this limit an item that freezes every machine would be
retried forever."""
_NOT_ITS_TIME = {AttemptFailure.EMPTY, AttemptFailure.UNDELIVERED, AttemptFailure.DIED}


def start_clock(item: Request, timers: Timers, now: float) -> None:
    """Give the item its whole timeout from now on, unless its clock runs already."""
    if item.awaits_clock:
        item.deadline = now + item.timeout_s
        timers.set_deadline(item.id, item.deadline)


def count_lost_host(item: Request, worker: Worker, now: float) -> None:
    """Record that the machine on which the item ran has stopped responding.

    During a single outage, the item may be sent to several workers of that machine in turn. So the
    same machine is counted again only if this worker has become ready or has finished a request
    since the machine was last counted.
    """
    host, lost = worker.host or worker.slot, item.history.lost_hosts
    if not any(name == host and worker.idle_since <= at for name, at in lost):
        item.history = replace(item.history, lost_hosts=(*lost, (host, now)))


def charge_attempt(item: Request, failure: AttemptFailure) -> None:
    """After a failed attempt, reset the item's timeout if the failure was not its fault. Otherwise
    keep its present deadline for all later attempts."""
    lost_hosts = len(item.history.lost_hosts)
    is_neighbours = failure is AttemptFailure.TIMEOUT and item.runs.was_shared
    is_excused = (failure in _NOT_ITS_TIME or is_neighbours) and lost_hosts <= LOST_HOSTS_MAX
    keeps = item.history.keeps_deadline or item.placement.is_final or not is_excused
    item.history = replace(item.history, keeps_deadline=keeps)
    if not (keeps or item.runs.has_running_attempt):
        item.deadline = inf


def limit_wait(item: Request, core: CoreState, now: float) -> None:
    """Set the deadline of an item that has to wait: none if a worker can be expected to take it,
    and otherwise one timeout from the time at which no worker could be expected any more."""
    if not item.awaits_clock:
        return
    placement = item.placement
    workers = (one for pool in placement.pools_left() for one in pool.workers.values())
    untried = (one for one in workers if one.slot not in placement.excluded)
    if any(core.pools.will_serve(one, one.state) for one in untried):
        item.deadline = inf
    elif item.deadline == inf:
        start_clock(item, core.timers, now)


def record_outages(pools: Pools, now: float) -> None:
    """Note when the outage of each pool began. An outage ends only when a worker is ready, and not
    when a process begins to load. Otherwise processes that keep failing to load would keep the
    items waiting forever."""
    for pool in pools:
        if pool.serving:
            pool.outage_since = None
        elif pool.outage_since is None:
            is_out = not any(pools.will_serve(one, one.state) for one in pool.workers.values())
            pool.outage_since = now if is_out else None


def bears_outage_until(item: Request) -> float:
    """Return until when the item waits if its pools have an outage: the start of the latest outage
    among these pools, plus the item's timeout."""
    starts = [pool.outage_since for pool in item.placement.pools_left()]
    return max([at for at in starts if at is not None], default=-inf) + item.timeout_s
