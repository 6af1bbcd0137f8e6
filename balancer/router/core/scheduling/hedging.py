"""Hedge slow requests: send them to a second worker while the first goes on. The first answer
counts.

A hedge costs extra work, and must not make any other request wait. So a request is hedged only if a
worker of its pool is idle, no other request waits for that pool, and the pool has hedged few
requests lately. ``pools/hedge_rules.py`` says when a request is slow, and how many hedges are
allowed.
"""

from balancer.protocol.vocabulary import AttemptFailure
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.hedge_rules import HedgeRules
from balancer.router.core.pools.policies import by_preference
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.requests.containment import avoids
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.scheduling.attempts import Attempts
from balancer.router.core.scheduling.task_retries import has_used_retries
from balancer.router.core.scheduling.worker_choice import other_hosts_first
from balancer.router.core.timer_events import HedgeDue


class Hedging:
    """Finds slow attempts in all pools, and sends their requests to a second worker."""

    def __init__(self, core: CoreState, requests: Requests, attempts: Attempts) -> None:
        self._core = core
        self._requests = requests
        self._attempts = attempts
        self.reconfigure(0.0)

    def reconfigure(self, now: float) -> None:
        """Apply the configured limits for hedging to all pools. They also apply to the attempts
        that are already running."""
        limits = self._core.limits
        for pool in self._core.pools:
            if pool.hedge_rules is not None:
                self._core.timers.cancel(pool.hedge_rules.timer)
                pool.hedge_rules = None
            if limits.hedge_after is not None:
                pool.hedge_rules = HedgeRules(limits.hedge_after, limits.tries_per_hedge)
                self._hedge_slow_requests(pool, pool.hedge_rules, now)

    def on_due(self, event: HedgeDue, now: float) -> None:
        for pool in self._core.pools:
            if pool.name == event.pool and pool.hedge_rules is not None:
                self._hedge_slow_requests(pool, pool.hedge_rules, now)

    def _hedge_slow_requests(self, pool: Pool, rules: HedgeRules, now: float) -> None:
        """Send each request that has run for too long to a second worker, the slowest first, and
        set the timer for the next check."""
        rules.timer = None
        for worker in sorted(pool.at_work(), key=_started_at):
            request = self._hedgeable(worker)
            if request is None:
                continue
            due_at = _started_at(worker) + rules.after_s
            if due_at <= now:
                if self._hedge(request, worker, rules, now):
                    # Check again later. If the first attempt has failed by then, the request may be
                    # hedged once more.
                    due_at = now + rules.after_s
                else:
                    # No hedge is possible now. Check again when the attempt has run twice as long,
                    # so that a long request causes only a few checks.
                    due_at = now + (now - _started_at(worker))
            rules.watch(due_at, pool.name, self._core.timers)

    def _hedgeable(self, worker: Worker) -> Request | None:
        """Return the request that this worker is busy with, if it may go to a second worker."""
        assignment = worker.assignment
        if assignment is None or len(assignment.requests) > 1:
            return None
        request = self._requests.find(assignment.requests[0])
        if request is None or request.runs.worker != worker.id or not _may_be_hedged(request):
            return None
        if has_used_retries(request, worker.pool):
            return None
        return request if worker.pool.name not in request.placement.excluded_pools else None

    def _hedge(self, request: Request, slow: Worker, rules: HedgeRules, now: float) -> bool:
        """Send a slow request to a second, idle worker. Return False if that is not possible."""
        pool = slow.pool
        is_too_late = request.is_too_late_to_try(now, self._core.limits)
        if self._requests.queue.count_in(pool) or is_too_late:
            return False
        preferred = other_hosts_first(by_preference(pool), request)
        untried = (one for one in preferred if one.slot not in request.placement.excluded)
        wanted = (one for one in untried if not avoids(request, one))
        idle = next((one for one in wanted if one is not slow.process), None)
        if idle is None or not rules.spend():
            return False
        self._attempts.hedge(request, slow, idle, now)
        return True


def _may_be_hedged(request: Request) -> bool:
    """Return True if this request may go to a second worker while the first still runs it.

    It may not if it is hedged already, or if it may have killed or hung workers.
    Nor may a request that must not run on two workers at once
    (``once`` or ``exclusive``), a request whose session key ties it to one worker, or a request for
    the next chunk of a streamed result.
    """
    history = request.history
    arrival = request.arrival
    placement = request.placement
    is_hedged = any(tried.why is AttemptFailure.HEDGED for tried in history.tried)
    is_risky = request.suspicion.is_suspect or request.suspicion.strikes > 0
    is_harmless = not (is_hedged or is_risky or arrival.once or arrival.exclusive)
    return is_harmless and placement.affinity is None and len(placement.pools) > 0


def _started_at(worker: Worker) -> float:
    assert worker.assignment is not None
    return worker.assignment.limits.started_at
