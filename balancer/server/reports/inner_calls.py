"""Report a pool whose workers all wait for calls that only this pool can answer.

An *inner call* is a request that a handler sends to its own cluster. Its *outer* request is the one
that the handler works on. The balancer refuses no such call, because a handler may go on without
the answer.
"""

from collections.abc import Callable, Iterator, Sequence

from balancer.core.dispatcher import Dispatcher
from balancer.core.events import RequestId
from balancer.core.pools.pool import Pool
from balancer.net.log_throttle import LogThrottle
from balancer.server.reports import log_messages
from balancer.server.reports.log_messages import LogMessage


class InnerCalls:
    """Finds the deadlocked pools. ``first_of`` returns the request that has begun a stream, for
    each later request of that stream."""

    def __init__(self, first_of: Callable[[RequestId], RequestId]) -> None:
        self._first_of = first_of
        self._deadlocked: dict[str, set[int]] = {}
        """By pool: the outer requests of its latest deadlock."""
        self._once_a_minute = LogThrottle()

    def advice(self, dispatcher: Dispatcher, now: float) -> list[LogMessage]:
        """Return a message for each deadlocked pool, once a minute."""
        messages = []
        for pool in dispatcher.pools:
            outers = set() if pool.idle or pool.spares else {*_outers_waiting_for(pool, dispatcher)}
            if outers and self._hold_all_workers(outers, pool):
                self._deadlocked[pool.name] = outers
                if self._once_a_minute.allows(pool.name, now):
                    messages.append(log_messages.deadlocked(pool.name))
        return messages

    def was_deadlocked(self, requests: Sequence[RequestId]) -> bool:
        """Return True if more time would not have helped one of these requests."""
        firsts = {*map(self._first_of, requests)}
        return any(firsts & outers for outers in self._deadlocked.values())

    def _hold_all_workers(self, outers: set[int], pool: Pool) -> bool:
        at_work = [worker.at_work() for worker in pool.workers.values()]
        held = [
            one.assignment.requests
            for lanes in at_work
            for one in lanes
            if one.assignment is not None
        ]
        are_all_busy = bool(at_work) and all(at_work)
        return are_all_busy and all(outers & {*map(self._first_of, ids)} for ids in held)


def _outers_waiting_for(pool: Pool, dispatcher: Dispatcher) -> Iterator[int]:
    """Yield the outer requests of the calls that wait for this pool, and their outer ones."""
    inner = [one for one in dispatcher.requests() if one.arrival.outer is not None]
    outer_of: dict[int, int | None] = {one.id: one.arrival.outer for one in inner}
    for request in inner:
        if request.id in dispatcher.queue and pool in request.placement.pools:
            outer = request.arrival.outer
            while outer is not None:
                yield outer
                outer = outer_of.pop(outer, None)
