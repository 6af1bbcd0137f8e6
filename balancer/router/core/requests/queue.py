"""Queue the waiting requests by pool and priority, and check the queue's limits.

A retry waits ahead of the requests of its priority that have had no attempt yet. The limits are
checked only when a request joins the queue. ``fair_order.py`` has the order within one pool.
"""

from collections import defaultdict, deque
from collections.abc import Iterator, Sequence

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import RequestId
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.requests.fair_order import PoolQueue, RoundRobin, urgency
from balancer.router.core.requests.request_lifecycle import Request


class Queue:
    """The waiting requests. Each waits for one pool, or for any worker to come back."""

    def __init__(self) -> None:
        self._queues: dict[str | None, PoolQueue] = {}
        """The queue of each pool, by the pool's name. The key None is for the requests that wait
        for any worker to come back."""
        self.places: dict[RequestId, RoundRobin] = {}
        """For each queued request, the part of a pool's queue that contains it. The requests are in
        the order in which they were queued. Other classes may read this, but not change it."""
        self._aside: dict[RequestId, int] = {}
        """The size in bytes of each request that is held back until it can run alone in a process
        (``scheduling/suspects.py``). These requests count towards the queue's limits, but no worker
        takes them from the queue."""
        self.size_bytes = 0

    def __len__(self) -> int:
        return len(self.places) + len(self._aside)

    def __contains__(self, request: RequestId) -> bool:
        return request in self.places

    def add(self, request: Request, pool: Pool | None) -> None:
        """Queue the request for ``pool``. If that is None, hold it until a worker becomes available
        again."""
        self.add_all((request,), pool)

    def add_all(self, requests: Sequence[Request], pool: Pool | None) -> None:
        """Queue several requests for one pool, keeping their order."""
        name = pool.name if pool is not None else None
        queue = self._queues.get(name)
        if queue is None:
            queue = PoolQueue()
            self._queues[name] = queue
        queue.length += len(requests)
        for request in requests:
            part = queue.by_urgency[urgency(request)]
            part.add(request)
            self.places[request.id] = part
            self.size_bytes += request.arrival.size_bytes

    def set_aside(self, request: Request) -> None:
        """Count a request that is held back elsewhere towards the queue's limits, without queueing
        it."""
        self._aside[request.id] = request.arrival.size_bytes
        self.size_bytes += request.arrival.size_bytes

    def end_aside(self, request: Request) -> None:
        """Undo ``set_aside``. Do nothing for a request that was not set aside."""
        self.size_bytes -= self._aside.pop(request.id, 0)

    def remove(self, request: Request) -> None:
        """Dequeue a request that no worker got. Its client does not lose its turn."""
        part = self.places.pop(request.id)
        part.remove(request, False)
        self._queue_with(part).length -= 1
        self.size_bytes -= request.arrival.size_bytes

    def take(self, request: Request, pool: Pool) -> None:
        """Dequeue a request because a worker of this pool gets it now."""
        self.places.pop(request.id).remove(request, True)
        self.size_bytes -= request.arrival.size_bytes
        queue = self._queues[pool.name]
        queue.length -= 1
        queue.order = next(queue.orders)

    def take_batch(self, requests: Sequence[Request], pool: Pool) -> None:
        """Remove the requests that a worker of this pool gets together."""
        queue = self._queues[pool.name]
        parts = [self.places.pop(request.id) for request in requests]
        self.size_bytes -= sum(request.arrival.size_bytes for request in requests)
        if parts.count(parts[0]) == len(parts):
            parts[0].remove_served(requests)
        else:
            for part, request in zip(parts, requests, strict=True):
                part.remove(request, True)
        queue.length -= len(requests)
        queue.order = next(queue.orders)

    def pass_turn(self, pool: Pool) -> None:
        """Count a request that went straight to a worker as served, like a queued one, so that
        lower priorities still get their regular turn."""
        queue = self._queues.get(pool.name)
        if queue is not None:
            queue.order = next(queue.orders)

    def waits_for(self, request: Request, pool: Pool | None) -> bool:
        """Return True if a queued request waits for this pool, or with None, for any worker."""
        queue = self._queues.get(pool.name if pool is not None else None)
        return queue is self._queue_with(self.places[request.id])

    def _queue_with(self, part: RoundRobin) -> PoolQueue:
        return next(queue for queue in self._queues.values() if part in queue.by_urgency)

    def first_for(self, worker: Worker) -> Request | None:
        """Return the request that this worker should take next, or None. It stays in the queue."""
        queue = self._queues.get(worker.pool.name)
        return queue.first_for(worker) if queue is not None else None

    def first_with_room(self, requests: list[Request], limits: Limits) -> list[Request]:
        """Return as many of these new requests as fit within the queue's limits, in order."""
        if not _is_within(limits, len(self) + 1, self.size_bytes):
            return []
        size_bytes = self.size_bytes + sum([request.arrival.size_bytes for request in requests])
        if _is_within(limits, len(self) + len(requests), size_bytes):
            return requests
        size_bytes = self.size_bytes
        for fitting, request in enumerate(requests):
            size_bytes += request.arrival.size_bytes
            if not _is_within(limits, len(self) + fitting + 1, size_bytes):
                return requests[:fitting]
        return requests

    def has_room_for(self, request: Request, core: CoreState) -> bool:
        """Return True if the queue's limits leave room for this request."""
        limits = core.limits
        pools = core.pools
        size_bytes = self.size_bytes + request.arrival.size_bytes
        # Retries may exceed the limits by as many requests as all workers can run at once, so that
        # a few deaths cause no refusals. The excess needs a bound, or a worker that declines every
        # request would make the queue grow without end.
        extra = pools.count_batch_places() if request.runs.attempts else 0
        if pools.have_range:
            # A pool that starts workers on demand gets extra room for what its missing workers
            # would run. A fixed pool of the full size would run these requests at once, and refuse
            # none.
            extra += sum(pool.count_spare_lanes() for pool in request.placement.pools)
        if _is_within(limits, len(self) + 1, size_bytes, extra):
            return True
        is_call = any(pool.settings.is_behind_app for pool in request.placement.pools)
        return is_call and self._has_room_beside_http(size_bytes, extra, core)

    def _has_room_beside_http(self, size_bytes: int, extra: int, core: CoreState) -> bool:
        """Return True if a function call fits into the extra room that calls get in a cluster with
        a web application.

        Running HTTP requests may need their calls in order to finish, so waiting HTTP requests must
        not crowd the calls out. The calls therefore get the queue's full limits once more, on top
        of the room that HTTP requests can take or have taken.
        """
        limits = core.limits
        count, http_count, http_bytes = len(self) + 1, limits.queue_limit, limits.queue_limit_bytes
        if not _is_within(limits, count - http_count, size_bytes - http_bytes, extra):
            # The waiting HTTP requests may themselves exceed the limits, because retries and pools
            # that start workers on demand get extra room. So count what they really take.
            waiting = (one.arrival for id, one in core.open_requests.items() if id in self)
            sizes_bytes = [one.size_bytes for one in waiting if one.route == APP_ROUTE]
            http_count = max(http_count, len(sizes_bytes))
            http_bytes = max(http_bytes, sum(sizes_bytes))
        return _is_within(limits, count - http_count, size_bytes - http_bytes, extra)

    def all_for(self, worker: Worker) -> Iterator[Request]:
        """Yield all requests that this worker could take, in order."""
        queue = self._queues.get(worker.pool.name)
        return queue.all_for(worker) if queue is not None else iter(())

    def all_in(self, pool: Pool | None) -> Iterator[Request]:
        """Yield the requests that wait for this pool, in order. With None, yield those that wait
        for any worker to become available again."""
        queue = self._queues.get(pool.name if pool is not None else None)
        return queue.all_for(None) if queue is not None else iter(())

    def count_in(self, pool: Pool | None) -> int:
        """Return how many requests wait for this pool, or with None, for any worker to come
        back."""
        queue = self._queues.get(pool.name if pool is not None else None)
        return queue.length if queue is not None else 0

    def take_all(self) -> list[Request]:
        """Empty the queue, and return its requests in the order in which to schedule them again."""
        queues = [queue for queue in self._queues.values() if queue.length]
        requests = [request for queue in queues for request in queue.all_for(None)]
        if len(queues) > 1:
            requests = self._merge(requests)
        # Now and then a lower priority goes first, so that it does not starve. If that is the case
        # now, it applies to the first request only, so sort the other requests by priority.
        else:
            requests[1:] = sorted(requests[1:], key=urgency)
        for queue in queues:
            queue.clear()
        self.places.clear()
        self.size_bytes = sum(self._aside.values())
        return requests

    def _merge(self, requests: list[Request]) -> list[Request]:
        """Merge the requests from the queues of several pools into one order.

        The requests are sorted by ``urgency``, which keeps each pool's round robin among its
        clients. The positions that the requests of one sender (``fair_order.py``) and one urgency
        have in the sorted list are then refilled with the same requests in the order in which they
        were queued, whichever pool they waited for.
        """
        own: defaultdict[tuple[object, ...], deque[Request]] = defaultdict(deque)
        waiting = {request.id: request for request in requests}
        for id in self.places:
            own[_urgency_and_sender(waiting[id])].append(waiting[id])
        turns = sorted(requests, key=urgency)
        return [own[_urgency_and_sender(request)].popleft() for request in turns]


def _is_within(limits: Limits, count: int, size_bytes: int, extra: int = 0) -> bool:
    """Return True if the queue may hold so many requests and bytes. It may exceed its limits by
    ``extra`` requests of any size."""
    return (
        count <= limits.queue_limit + extra
        and size_bytes <= limits.queue_limit_bytes + extra * limits.max_body_bytes
    )


def _urgency_and_sender(request: Request) -> tuple[object, ...]:
    return urgency(request), request.arrival.client, request.arrival.sender
