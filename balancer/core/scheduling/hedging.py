"""Hedge slow requests: send them to a second worker, too. The first answer counts.

That costs work and no request may wait for it. So a request is hedged only if a worker of its pool
is idle, no other request waits for one, and few were hedged lately.
"""

from balancer.core.events import HedgeDue
from balancer.core.limits import Limits
from balancer.core.pools.hedge_rules import HedgeRules
from balancer.core.pools.policies import by_preference
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.worker_states import State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.attempts import Attempts
from balancer.core.scheduling.scheduler import Scheduler

_BUSY = {State.BUSY, State.LAST_RESORT}


class Hedging:
    """Finds slow attempts in all pools, and sends their requests to a second worker."""

    def __init__(self, requests: Requests, scheduler: Scheduler, attempts: Attempts) -> None:
        self._pools = requests.pools
        self._requests = requests
        self._queue = requests.queue
        self._scheduler = scheduler
        self._attempts = attempts
        self._deadlines = requests.deadlines
        self.reconfigure(requests.limits, 0.0)

    def reconfigure(self, limits: Limits, now: float) -> None:
        """Apply new limits for sending slow requests to a second worker, to running ones too."""
        for pool in self._pools:
            if pool.hedge_rules is not None:
                self._deadlines.cancel(pool.hedge_rules.alarm)
                pool.hedge_rules = None
            if limits.hedge_after is not None:
                pool.hedge_rules = HedgeRules(limits.hedge_after, limits.tries_per_hedge)
                self._look(pool, pool.hedge_rules, now)

    def on_due(self, event: HedgeDue, now: float) -> None:
        if self._scheduler.must_reschedule:
            self._scheduler.reschedule_all(now)  # what waits goes first
        for pool in self._pools:
            if pool.name == event.pool and pool.hedge_rules is not None:
                self._look(pool, pool.hedge_rules, now)

    def _look(self, pool: Pool, rules: HedgeRules, now: float) -> None:
        """Send each request that has run for too long to a second worker, the slowest first, and
        set the timer for the next check."""
        rules.alarm = None
        busy = [member for member in pool.members.values() if member.state in _BUSY]
        for member in sorted(busy, key=_started_at):
            request = self._hedgeable(member)
            if request is None:
                continue
            due_at = _started_at(member) + rules.after_s
            if due_at <= now:
                if self._hedge(request, member, rules, now):
                    due_at = now + rules.after_s  # its second worker may be the only one by then
                else:
                    due_at = now + (now - _started_at(member))  # few timers for a long request
            rules.watch(due_at, pool.name, self._deadlines)

    def _hedgeable(self, member: Member) -> Request | None:
        """Return the request that this worker is busy with, if it may go to a second worker."""
        held = member.held
        if held is None or len(held.requests) > 1:
            return None
        request = self._requests.find(held.requests[0])
        if request is None or request.worker != member.worker or not request.may_be_hedged:
            return None
        return request if member.pool.name not in request.excluded_pools else None

    def _hedge(self, request: Request, slow: Member, rules: HedgeRules, now: float) -> bool:
        """Send a slow request to a second, idle worker. Return False if that is not possible."""
        pool, left_s = slow.pool, request.deadline - now
        if self._queue.count_in(pool) or left_s < self._attempts.limits.try_start_min_s:
            return False
        untried = (one for one in by_preference(pool) if one.slot not in request.excluded)
        idle = next(untried, None)
        if idle is None or not rules.spend():
            return False
        self._attempts.hedge(request, slow, idle, now)
        return True


def _started_at(member: Member) -> float:
    assert member.held is not None
    return member.held.started_at
