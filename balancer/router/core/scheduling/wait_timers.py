"""Set the timers that limit how long a request waits, and act when they are due.

The start of an attempt cancels the request's timers, except for its deadline. An item has no
deadline while it waits for a busy or loading worker (``item_clock.py``).
"""

from math import inf

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Reason
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.assignment import Assignment
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.scheduling.attempts import Attempts
from balancer.router.core.scheduling.item_clock import bears_outage_until, limit_wait
from balancer.router.core.scheduling.overload import record_missed_deadline
from balancer.router.core.scheduling.worker_choice import (
    AwaitWorker,
    Choice,
    cause_of_wait,
    choose,
    has_unasked_pool,
)
from balancer.router.core.time_limits import limit_at
from balancer.router.core.timer_events import (
    DeadlinePassed,
    GraceEnded,
    QueueTimedOut,
    StickyWaitEnded,
)


def set_wait_timers(core: CoreState, request: Request, awaited: Choice, now: float) -> None:
    """Record why a request waits, and set the timers that limit its waits: for a dead worker to
    come back, for its first attempt, and for the usual worker of its session key. A timer that is
    set already is not restarted."""
    request.record_wait(cause_of_wait(request, awaited), now)
    if request.runs.attempts or request.placement.unfit:
        avoided = len(request.placement.excluded)
        if request.suspicion.is_restricted and len(request.placement.pools) > 1:
            avoided = len(core.pools)  # any change can make another pool the better one
        core.pools.avoided_max = max(core.pools.avoided_max, avoided)
    if request.arrival.is_item:
        limit_wait(request, core, now)
    limits = core.limits
    waits = request.waits
    if not isinstance(awaited, AwaitWorker) or _waits_to_deadline(request, awaited, limits):
        if waits.grace_timer is not None:
            core.timers.cancel(waits.grace_timer)
            request.waits = waits._replace(grace_timer=None)
    elif waits.grace_timer is None:
        grace_s = 0.0 if awaited.is_failing else limits.grace_s
        timer = core.timers.set(now + grace_s, GraceEnded(request.id))
        request.waits = waits._replace(grace_timer=timer)

    timeout_s = limits.queue_timeout_s
    if timeout_s is not None and not request.runs.attempts and waits.queue_timer is None:
        timer = core.timers.set(now + timeout_s, QueueTimedOut(request.id))
        request.waits = request.waits._replace(queue_timer=timer)

    affinity = request.placement.affinity
    if affinity is None or not affinity.may_wait or affinity.timer is not None:
        return
    limits = awaited_limits(core, request, awaited)
    if limits.sticky_wait_s is not None:
        # The preferred worker may be idle while the request waits for a batch to fill. That time is
        # added, so that it does not use up the wait for the preferred worker.
        ends_at = request.wait_ends_at(now, limits.sticky_wait_s + limits.batch_wait_s)
        affinity.timer = core.timers.set(ends_at, StickyWaitEnded(request.id))


def awaited_limits(core: CoreState, request: Request, awaited: Choice) -> Limits:
    """Return the limits of the pool for which a request waits. If none of the request's pools has a
    worker for it, return the limits of its first pool."""
    if isinstance(awaited, Worker):
        return awaited.pool.limits
    if isinstance(awaited, Pool):
        return awaited.limits
    pools = request.placement.pools
    return pools[0].limits if pools else core.limits


def _waits_to_deadline(request: Request, awaited: AwaitWorker, limits: Limits) -> bool:
    """Return True if a request may wait for an unavailable worker until its deadline, and not only
    for ``grace_s``. That worker must be alive or starting."""
    is_starting = awaited.is_starting or request.deadline == inf
    is_expected = awaited.is_alive or (is_starting and limits.revive_grace_s is None)
    if request.history.done is not None:
        # The request's work is done already, so the client can be answered with its empty
        # result. A long wait is worthwhile only for a pool with another handler, which
        # might return a value.
        return is_expected and has_unasked_pool(request)
    return is_expected


class WaitTimers:
    """Handles the requests whose waiting time is over: refuses them, or sends them to another
    worker."""

    def __init__(self, core: CoreState, requests: Requests, attempts: Attempts) -> None:
        self._core = core
        self._requests = requests
        self._attempts = attempts

    def on_deadline_passed(self, event: DeadlinePassed, now: float) -> None:
        """Refuse a request with a 504, because its time is over.

        Items have two exceptions. An item that has waited in vain for a worker gets a 503 instead.
        And an item gets more time if it may have been delayed by another request in the same batch
        or process.
        """
        request = self._requests[event.request]
        if now < request.deadline:  # the deadline was removed or put off meanwhile
            if not request.arrival.is_item:
                self._core.timers.set_deadline(request.id, request.deadline)
        elif request.awaits_clock:
            self._requests.give_up(request, now)
        elif request.arrival.is_item and (assignment := self._holding_up(request, now)):
            # The item can have another attempt only after this run, which ends by its limit.
            request.deadline = limit_at(assignment.limits) + request.timeout_s
            self._core.timers.set_deadline(request.id, request.deadline)
        else:
            record_missed_deadline(request, self._core, self._requests.queue)
            self._requests.refuse(request, Reason.DEADLINE, now)

    def _holding_up(self, item: Request, now: float) -> Assignment | None:
        """Return the item's run if it times out at this very instant, and another request in the
        same batch or process may be the cause. Otherwise return None."""
        worker = self._core.pools.find(item.runs.worker) if item.runs.worker else None
        if worker is None or worker.assignment is None or item.runs.other_attempt:
            return None
        lanes = worker.process.lanes
        is_shared = item.runs.was_shared if lanes is None else lanes.holds_up(worker)
        may_begin_anew = not (item.history.keeps_deadline or item.arrival.once)
        is_held_up = is_shared and may_begin_anew and worker.assignment.times_out_at <= now
        return worker.assignment if is_held_up else None

    def on_queue_timed_out(self, event: QueueTimedOut, now: float) -> None:
        self._requests.refuse(self._requests[event.request], Reason.QUEUE_TIMEOUT, now)

    def on_grace_ended(self, event: GraceEnded, now: float) -> None:
        """Give up a request that has waited in vain for a dead worker to come back. Unless
        ``revive_grace`` is set, an item waits longer: until its pools have been without a usable
        worker for as long as the item's timeout."""
        request = self._requests[event.request]
        is_patient = request.arrival.is_item and self._core.limits.revive_grace_s is None
        ends_at = bears_outage_until(request)
        if is_patient and request.history.done is None and now < ends_at:
            timer = self._core.timers.set(ends_at, event)
            request.waits = request.waits._replace(grace_timer=timer)
        else:
            self._requests.give_up(request, now)

    def on_sticky_wait_ended(self, event: StickyWaitEnded, now: float) -> None:
        """Let any worker take a request that has waited too long for its session's worker."""
        request = self._requests[event.request]
        assert request.placement.affinity is not None
        request.placement.affinity.reset(may_wait=False)
        choice = choose(request)
        if not isinstance(choice, Worker):
            return  # no worker is idle, so the request keeps its place in the queue
        if choice.pool.limits.batch_wait_s:
            # The request may still have to wait for a batch to fill. If only this request were
            # scheduled again, it would lose its place in the queue, so all requests are.
            self._core.pools.must_reschedule = True
        else:
            self._requests.queue.remove(request)
            self._attempts.start(request, choice, now)
