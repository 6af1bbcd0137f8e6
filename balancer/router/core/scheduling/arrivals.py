"""Accept new requests, and hand them to the scheduler.

Requests that the main loop has read in the same turn are scheduled as a group, so that they can go
to a worker as one batch. Otherwise the first request would be sent alone, and the others would have
to wait.
"""

from itertools import groupby

from balancer.router.core.core_state import CoreState
from balancer.router.core.events import RequestArrived, RequestsArrived
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.worker_states import State
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.scheduling.batches import may_share
from balancer.router.core.scheduling.resent_calls import ResentCalls
from balancer.router.core.scheduling.scheduler import Scheduler
from balancer.router.core.scheduling.worker_choice import Choice, choose


class Arrivals:
    """Handles the events that bring new requests, one or several at once."""

    def __init__(
        self, core: CoreState, requests: Requests, scheduler: Scheduler, resent: ResentCalls
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._resent = resent

    def on_request(self, event: RequestArrived, now: float) -> None:
        """Accept and schedule a new request, or refuse it."""
        if event.call and (event.resent or event.call in self._resent.counts):
            self._resent.on_arrivals([event], now)
        elif (request := self._requests.admit(event, now)) is not None:
            self._scheduler.schedule(request, now)

    def on_requests(self, event: RequestsArrived, now: float) -> None:
        """Accept and schedule requests that arrived together.

        Unless some of them can share a batch or are resent, the result is the same as if
        ``on_request`` had been called for each of them.
        """
        requests: list[Request] = []
        resent: list[RequestArrived] = []
        may_differ = not self._requests.routes.are_all_equal
        for arrival in event.arrivals:
            if arrival.call and (arrival.resent or arrival.call in self._resent.counts):
                resent.append(arrival)
            elif (request := self._requests.admit(arrival, now)) is not None:
                requests.append(request)
                if request.placement.affinity is not None or arrival.route is not None:
                    may_differ = True
        if may_differ:
            for _, group in groupby(requests, _destination):
                self._schedule_group(list(group), now)
        else:
            self._schedule_group(requests, now)
        if resent:
            self._resent.on_arrivals(resent, now)

    def _schedule_group(self, left: list[Request], now: float) -> None:
        """Schedule new requests that have the same pools and the same preferred worker. Where
        possible, several of them are queued together, so that a worker can take them as a batch."""
        queue = self._requests.queue
        while left:
            # None of these requests has failed anywhere yet, so the choice is the same for all.
            choice = choose(left[0])
            pool = self._shared_queue_for(left, choice)
            joining = queue.first_with_room(left, self._core.limits) if pool is not None else []
            if pool is None or not joining:
                self._scheduler.schedule(left.pop(0), now)
                continue
            self._scheduler.enqueue(pool, joining, now)
            if pool is not choice:
                self._scheduler.serve_all(pool, now)
            self._scheduler.serve_full_batches(pool, now)
            left = left[len(joining) :]

    def _shared_queue_for(self, requests: list[Request], choice: Choice) -> Pool | None:
        """Return the pool in whose queue these new requests can all wait, or None if the first
        request must be scheduled separately."""
        if isinstance(choice, Pool):
            return choice
        if isinstance(choice, Worker) and choice.state is State.IDLE:
            return choice.pool if may_share(requests, choice.pool) else None
        return None


def _destination(request: Request) -> tuple[object, ...]:
    """Return what new requests must have in common to be scheduled as a group."""
    placement = request.placement
    # A group goes to any worker of its pool, so a request that avoids some stays by itself.
    return (request.id,) if placement.unfit else (placement.pools, placement.affinity)
