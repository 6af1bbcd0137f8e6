"""Refuse the waiting requests that cannot finish in their time, in favour of those that can.

Otherwise an overloaded pool is busy only with requests whose time is almost over, and answers none.

The duration of a request is unknown, so the rule has two stages. At any time, a request gives way
if it has less time left than the shortest recent request of its route. The pool is overloaded once
waiting has cost a request its answer. Each request must then have time for the longest recent one,
and the queue is cut to the work of half a timeout.
"""

from balancer.core.events import Reason
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.pool_load import RECENT, SIMILAR, Estimates
from balancer.core.requests.error_texts import OVERLOADED
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests

RETRY_MIN_S = 0.001
LOOK_PAUSE_S = 0.00002
"""For each waiting request, the pause between two looks through an overloaded queue. A look takes
about a tenth of that."""


class Overload:
    """Sheds load: after each reply, it refuses the waiting requests that would miss their
    deadlines."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._queue = requests.queue

    def on_deadline(self, request: Request, now: float) -> None:
        """Count the request's pools as overloaded if it has missed its deadline by waiting."""
        timeout_s = request.deadline - request.arrived_at
        had_s = now - request.tried_at if request.worker is not None else 0.0
        for pool in () if request.may_have_run else request.pools:
            needs_s = max(timeout_s / 2, _estimates(pool).longest_s(timeout_s))
            if pool.serving and had_s < needs_s:
                pool.load.record_miss(timeout_s, now)

    def shed(self, member: Member, now: float) -> None:
        """Refuse the requests that wait for this idle worker but would miss their deadlines. Always
        leave at least one, because an estimate may be wrong."""
        load = member.pool.load
        load.end_if_over(now)
        load.is_drained = not (self._queue.count_in(member.pool) or self._queue.count_in(None))
        if load.is_drained:
            return
        is_due = load.missed_timeout_s > 0 and now >= load.next_look_at
        least_left_s = self._requests.deadlines.first_of_requests() - now
        if not is_due and least_left_s >= load.longest_s:
            return
        estimates = _estimates(member.pool)
        if not is_due and least_left_s >= max(estimates.shortest_s.values(), default=0.0):
            return
        line = self._line_of(member, now)
        hopeless = [one for one in line if _is_hopeless(one, estimates, now)]
        if len(hopeless) < len(line):
            for request in hopeless:
                load.record_miss(request.deadline - request.arrived_at, now)
            line = self._refuse(hopeless, line, member.pool, now)
        if load.missed_timeout_s and now >= load.next_look_at:
            load.next_look_at = now + LOOK_PAUSE_S * max(len(line), RECENT)
            late = _late_ones(line, member.pool, estimates, now)
            if 0 < len(late) < len(line):
                load.refused_at = now
                self._refuse(late, line, member.pool, now)

    def _line_of(self, member: Member, now: float) -> list[Request]:
        """Return the waiting requests that a worker could take, in order, followed by those that
        wait because no worker was available for them."""
        pool = member.pool
        parked = [
            one
            for one in self._queue.all_in(None)
            if pool in one.pools and pool.name not in one.excluded_pools
            if one.may_go_to(member.slot) and not one.awaits_overdue
        ]
        waiting = (*self._queue.all_for(member), *parked)
        return [one for one in waiting if not one.is_deferred and one.deadline > now]

    def _refuse(
        self, refused: list[Request], line: list[Request], pool: Pool, now: float
    ) -> list[Request]:
        """Refuse the given waiting requests because of overload, and return those that remain."""
        retry_s = max(RETRY_MIN_S, (len(line) - len(refused)) * _each_s(pool))
        for request in refused:
            self._requests.refuse(request, Reason.QUEUE_FULL, now, OVERLOADED, retry_s)
        return [one for one in line if one.id in self._queue] if refused else line


def _estimates(pool: Pool) -> Estimates:
    return pool.load.estimate(len(pool.members))


def _each_s(pool: Pool) -> float:
    """Return the seconds that each waiting request adds to the wait of those behind it."""
    return pool.service.mean_s / max(1, len(pool.members) - len(pool.unavailable().down))


def _is_hopeless(request: Request, estimates: Estimates, now: float) -> bool:
    needs_s = estimates.shortest_s.get(request.route, 0.0)
    return request.deadline - now < needs_s and not request.may_have_run


def _late_ones(line: list[Request], pool: Pool, estimates: Estimates, now: float) -> list[Request]:
    """Return the waiting requests that an overloaded pool should refuse.

    While the line is too long, these are the ones that would begin with less than half of their
    time. That reserve is for requests that take longer than any recent one.
    """
    missed_s = pool.load.missed_timeout_s
    each_s = _each_s(pool)
    late: list[Request] = []
    for position, request in enumerate(line):
        timeout_s, left_s = request.deadline - request.arrived_at, request.deadline - now
        if request.may_have_run or timeout_s > SIMILAR * missed_s:
            continue
        needs_s = estimates.longest_s(timeout_s)
        if (len(line) - len(late) - 1) * each_s > missed_s / 2:
            needs_s = max(needs_s, timeout_s / 2) + (position - len(late)) * each_s
        if left_s < needs_s:
            late.append(request)
    return late
