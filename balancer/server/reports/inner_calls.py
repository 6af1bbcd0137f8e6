"""Report a pool whose workers all wait for calls that only this pool can answer.

An *inner call* is a request that a handler sends to its own cluster. Its *outer* request is the one
that the handler is working on. If every worker of a pool waits for an inner call to that same pool,
no worker is free to answer, and the pool is deadlocked. The balancer only reports this. It refuses
no inner call for this reason, because a handler may go on without the answer.
"""

from collections.abc import Callable, Iterator, Sequence

from balancer.core.dispatcher import Dispatcher
from balancer.core.events import RequestId
from balancer.core.pools.pool import Pool
from balancer.net.log_throttle import LogThrottle
from balancer.server.reports import log_messages
from balancer.server.reports.log_messages import LogMessage


class InnerCalls:
    """Finds the deadlocked pools.

    Each chunk of a streamed result is a request of its own. ``first_of`` maps such a request to the
    request that began its stream, and any other request to itself.
    """

    def __init__(self, first_of: Callable[[RequestId], RequestId]) -> None:
        self._first_of = first_of
        self._deadlocked: dict[str, set[int]] = {}
        """For each pool that was deadlocked, by name: the outer requests that its workers were
        running in its latest deadlock."""
        self._once_a_minute = LogThrottle()

    def advice(self, dispatcher: Dispatcher, now: float) -> list[LogMessage]:
        """Return a warning for each pool that is deadlocked now, at most once a minute for each."""
        messages = []
        for pool in dispatcher.pools:
            outers = set() if pool.idle or pool.spares else {*_outers_waiting_for(pool, dispatcher)}
            if outers and self._occupy_all_workers(outers, pool):
                self._deadlocked[pool.name] = outers
                if self._once_a_minute.allows(pool.name, now):
                    messages.append(log_messages.deadlocked(pool.name))
        return messages

    def was_deadlocked(self, requests: Sequence[RequestId]) -> bool:
        """Return True if one of these requests was part of a pool's latest deadlock. The log then
        does not recommend a longer timeout, which would not have helped."""
        firsts = {*map(self._first_of, requests)}
        return any(firsts & outers for outers in self._deadlocked.values())

    def _occupy_all_workers(self, outers: set[int], pool: Pool) -> bool:
        """Return True if every worker of the pool is busy, and each running attempt or batch
        includes one of these outer requests."""
        at_work = [worker.at_work() for worker in pool.workers.values()]
        running = [
            lane.assignment.requests
            for lanes in at_work
            for lane in lanes
            if lane.assignment is not None
        ]
        are_all_busy = bool(at_work) and all(at_work)
        return are_all_busy and all(outers & {*map(self._first_of, ids)} for ids in running)


def _outers_waiting_for(pool: Pool, dispatcher: Dispatcher) -> Iterator[int]:
    """Yield the outer request of each inner call that is queued for this pool. If an outer request
    is itself an inner call, also yield its outer request, and so on."""
    inner = [one for one in dispatcher.requests() if one.arrival.outer is not None]
    outer_of: dict[int, int | None] = {one.id: one.arrival.outer for one in inner}
    for request in inner:
        if request.id in dispatcher.queue and pool in request.placement.pools:
            outer = request.arrival.outer
            while outer is not None:
                yield outer
                outer = outer_of.pop(outer, None)
