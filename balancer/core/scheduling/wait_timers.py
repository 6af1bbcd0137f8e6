"""The timers that limit how long a request waits: set them, and act when they are due.

The start of an attempt cancels a request's timers.
"""

from balancer.core.core_state import CoreState
from balancer.core.default_limits import Limits
from balancer.core.events import (
    DeadlinePassed,
    GraceEnded,
    QueueTimedOut,
    Reason,
    StickyWaitEnded,
)
from balancer.core.pools.pool import Pool, Worker
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.attempts import Attempts
from balancer.core.scheduling.item_clock import limit_wait
from balancer.core.scheduling.overload import record_missed_deadline
from balancer.core.scheduling.worker_choice import AwaitWorker, Choice, choose, has_unasked_pool


def set_wait_timers(core: CoreState, request: Request, awaited: Choice, now: float) -> None:
    """Limit a request's waits: for a dead worker to come back, for a first worker, and for the
    worker of its session key. A timer that is set keeps its time."""
    if request.arrival.is_item:
        limit_wait(request, core.timers, now)
    limits = core.limits
    waits = request.waits
    if not isinstance(awaited, AwaitWorker) or _waits_to_deadline(request, awaited, limits):
        if waits.grace_timer is not None:
            core.timers.cancel(waits.grace_timer)
            request.waits = waits._replace(grace_timer=None)
    elif waits.grace_timer is None:
        timer = core.timers.set(now + limits.grace_s, GraceEnded(request.id))
        request.waits = waits._replace(grace_timer=timer)

    timeout_s = limits.queue_timeout_s
    if timeout_s is not None and not request.runs.attempts and waits.queue_timer is None:
        timer = core.timers.set(now + timeout_s, QueueTimedOut(request.id))
        request.waits = request.waits._replace(queue_timer=timer)

    affinity = request.placement.affinity
    if affinity is None or limits.sticky_wait_s is None:
        return
    if affinity.may_wait and affinity.timer is None:
        # The time in which it may wait for other requests of a batch does not count.
        batch_wait_s = awaited_limits(core, request, awaited).batch_wait_s
        ends_at = request.wait_ends_at(now, limits.sticky_wait_s + batch_wait_s)
        affinity.timer = core.timers.set(ends_at, StickyWaitEnded(request.id))


def awaited_limits(core: CoreState, request: Request, awaited: Choice) -> Limits:
    """Return the limits of the pool for which a request waits. While none of its pools has a worker
    for it, that is the first of them."""
    if isinstance(awaited, Worker):
        return awaited.pool.limits
    if isinstance(awaited, Pool):
        return awaited.limits
    pools = request.placement.pools
    return pools[0].limits if pools else core.limits


def _waits_to_deadline(request: Request, awaited: AwaitWorker, limits: Limits) -> bool:
    """Return True if a request may wait for an unavailable worker until its deadline, and not only
    for ``grace_s``. That worker must be alive, or one that our launcher starts."""
    is_expected = awaited.is_alive or (awaited.is_starting and limits.revive_grace_s is None)
    if request.history.done is not None and not request.runs.overdue:
        # Its work is done, so only another handler is worth a long wait.
        return is_expected and has_unasked_pool(request)
    return is_expected


class WaitTimers:
    """Refuses or sends the requests that have waited for as long as they may."""

    def __init__(self, core: CoreState, requests: Requests, attempts: Attempts) -> None:
        self._core = core
        self._requests = requests
        self._attempts = attempts

    def on_deadline_passed(self, event: DeadlinePassed, now: float) -> None:
        request = self._requests[event.request]
        if now < request.deadline:
            return  # the timer is that of an item whose clock has been stopped since
        if request.arrival.is_item and not request.has_begun:
            self._requests.give_up(request, now)
        else:
            record_missed_deadline(request, self._core, self._requests.queue, now)
            self._requests.refuse(request, Reason.DEADLINE, now)

    def on_queue_timed_out(self, event: QueueTimedOut, now: float) -> None:
        self._requests.refuse(self._requests[event.request], Reason.QUEUE_TIMEOUT, now)

    def on_grace_ended(self, event: GraceEnded, now: float) -> None:
        self._requests.give_up(self._requests[event.request], now)

    def on_sticky_wait_ended(self, event: StickyWaitEnded, now: float) -> None:
        """Let any worker take a request that has waited too long for its session's worker."""
        request = self._requests[event.request]
        assert request.placement.affinity is not None
        request.placement.affinity.reset(may_wait=False)
        choice = choose(request)
        if not isinstance(choice, Worker):
            return  # it keeps its place in the queue
        if choice.pool.limits.batch_wait_s:
            # Queued again by itself, it would lose its place among the waiting requests.
            self._core.pools.must_reschedule = True
        else:
            self._requests.queue.remove(request)
            self._attempts.start(request, choice, now)
