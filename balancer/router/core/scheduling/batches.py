"""Choose the waiting requests that an idle worker gets as one batch.

A request that may have run in a failed attempt is sent alone from then on. If it fails again, no
other request can be the cause. A request marked ``once`` is always sent alone.

When a batch fails, its requests are queued ahead of the requests that have had no attempt yet.
After an invalid reply they go to another worker. None of them is blamed for the failure, and their
retries do not count against the retry budget.

If the handler takes one request at a time, a batch should take at most ``batch_budget_s``. Its
duration is estimated from the pool's recent requests, with a margin for the slow ones. So requests
are sent alone if they take more than half of that budget on average, or if some of them take long.
The estimate lags: after thousands of quick requests, the first slow requests may share a batch. If
three or more requests arrive together, and their work takes at most 0.5 ms in all, one worker gets
them as a batch even if other workers are idle.
"""

from collections.abc import Sequence
from math import inf

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Batching
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.worker_states import State
from balancer.router.core.requests.queue import Queue
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.time_limits import own_try_timeout_s
from balancer.router.core.timer_events import BatchWaitEnded

_GROUP_MIN = 3
"""The smallest number of requests that go to one worker as a batch although other workers are idle.
Two requests are done sooner by two workers with a processor each: in a measurement, that answered a
fifth more requests."""


class Batches:
    """Decides which waiting requests an idle worker gets now, and which wait for more."""

    def __init__(self, core: CoreState, queue: Queue) -> None:
        self._core = core
        self._queue = queue

    def may_wait(self, request: Request, worker: Worker) -> bool:
        """Return True if the request should wait in the queue for a batch to fill, although this
        worker is idle."""
        limits = worker.pool.limits
        if not limits.batch_wait_s or limits.batch_max == 1:
            return False
        is_whole = worker.batching is Batching.WHOLE and worker.state is State.IDLE
        return is_whole and not request.placement.must_run_alone

    def next_for(self, worker: Worker, now: float) -> list[Request]:
        """Return the waiting requests that this idle worker should get now: none, one or a batch.
        They stay in the queue until the caller takes them."""
        limits = worker.pool.limits
        queue = self._queue
        if limits.batch_wait_s:
            first = self._first_after_wait(worker, now)
        else:
            first = queue.first_for(worker)
        if first is None:
            return []
        if limits.batch_max == 1:
            return [first]
        return [first, *_rest_of_batch(first, worker, queue, limits, now)]

    def _first_after_wait(self, worker: Worker, now: float) -> Request | None:
        """Return the first request for this worker, if a batch is full, a request has waited
        ``batch_wait_s``, or the worker's handler does not take whole batches. Otherwise return
        None, and set the timer for the end of the wait. A request that must run alone does not
        wait, and is returned at once."""
        limits = worker.pool.limits
        pool = worker.pool
        is_open = (
            worker.batching is Batching.WHOLE and self._queue.count_in(pool) < limits.batch_max
        )
        first: Request | None = None
        for request in self._queue.all_for(worker):
            first = first or request
            if request.placement.must_run_alone:
                return request
            if not is_open or now >= _wait_ends_at(request, limits):
                return first
            self.set_timer(request, pool)
        return None

    def set_timer(self, request: Request, pool: Pool) -> None:
        """Have the pool's queue checked when the request has waited long enough for a batch."""
        ends_at = _wait_ends_at(request, pool.limits)
        timer = pool.batch_wait_timer
        if timer is None or not timer.is_set or ends_at < timer.when:
            self._core.timers.cancel(timer)
            pool.batch_wait_timer = self._core.timers.set(ends_at, BatchWaitEnded(pool.name))


def _wait_ends_at(request: Request, limits: Limits) -> float:
    return request.wait_ends_at(request.arrived_at, limits.batch_wait_s)


def may_share(requests: Sequence[Request], pool: Pool) -> bool:
    """Return True if some of these new requests should share a batch although a worker is idle.

    They should if they outnumber the idle workers, or if they are so quick that sending each to a
    worker of its own would take longer than running them. This does not apply to a pool with
    ``batch_wait_s``, nor to workers that run several requests at once.
    """
    limits = pool.limits
    if limits.batch_max == 1 or limits.batch_wait_s or pool.concurrency > 1:
        return False
    count = [request.placement.must_run_alone for request in requests].count(False)
    return len(pool.idle) < count or (
        count >= _GROUP_MIN and pool.service.requests_per_dispatch() > 1
    )


def _rest_of_batch(
    first: Request, worker: Worker, queue: Queue, limits: Limits, now: float
) -> list[Request]:
    """Return the waiting requests that join ``first`` in one batch for a worker, in order.

    The queue is not searched. The batch ends before the first request that cannot join it, so no
    request overtakes another.
    """
    if worker.batching is Batching.NONE or first.placement.must_run_alone:
        return []
    if worker.batching is Batching.EACH and not worker.pool.service.fits_two(limits.batch_budget_s):
        return []
    # A function's ``@task(try_timeout=…)`` limits each single call, but the balancer cannot see
    # when the calls of a batch begin and end. So a request with such a limit is sent alone.
    has_tasks = worker.batching is Batching.EACH and worker.task_timeouts_s is not None
    if has_tasks and worker.task_timeout_s(first.arrival.route) < inf:
        return []
    if first.is_too_late_to_try(now, limits):
        return []
    most = _requests_max(worker, queue.count_in(worker.pool), limits)
    if most == 1:
        return []
    found: list[Request] = []
    size_bytes = first.arrival.size_bytes
    own_s = own_try_timeout_s(first.arrival, limits)
    line = queue.all_for(worker)
    for other in line:
        if other is first:
            break
    for other in line:
        size_bytes += other.arrival.size_bytes
        if (
            len(found) + 1 >= most
            or size_bytes > limits.max_body_bytes
            or other.placement.must_run_alone
            or own_try_timeout_s(other.arrival, limits) != own_s
            or other.is_too_late_to_try(now, limits)
            or (has_tasks and worker.task_timeout_s(other.arrival.route) < inf)
        ):
            break
        found.append(other)
    return found


def _requests_max(worker: Worker, waiting: int, limits: Limits) -> int:
    """Return the largest batch that this worker may get.

    If the handler takes one request at a time, the waiting requests are divided among all idle and
    busy workers, since the busy workers will be free within ``batch_budget_s``. A worker's share is
    at least as many requests as it finishes in the time of one round trip, because spreading so
    little work gains nothing. The share is at most what fits into ``batch_budget_s``.

    If the handler takes a whole batch, the requests are divided among the idle workers only,
    because a busy one may take long. With ``batch_wait_s`` they are not divided: they have waited
    in order to share a batch.
    """
    pool = worker.pool
    if worker.batching is Batching.WHOLE:
        most = limits.batch_max if limits.batch_wait_s else _share(waiting, len(pool.idle))
    else:
        share = max(_share(waiting, pool.serving), pool.service.requests_per_dispatch())
        most = min(share, pool.service.fit(limits.batch_budget_s))
    return min(limits.batch_max, most)


def _share(waiting: int, workers: int) -> int:
    """Return the number of waiting requests for each worker, rounded up."""
    return -(-waiting // workers)
