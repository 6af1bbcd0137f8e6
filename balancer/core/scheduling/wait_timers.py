"""Set the timers that limit how long a request waits in the queue.

The start of an attempt cancels a request's timers. ``ended_waits.py`` handles those that fire.
"""

from balancer.core.core_state import CoreState
from balancer.core.events import BatchWaitEnded, GraceEnded, QueueTimedOut, StickyWaitEnded
from balancer.core.limits import Limits
from balancer.core.pools.pool import Pool
from balancer.core.requests.request_lifecycle import Request
from balancer.core.scheduling.batches import batch_wait_deadline
from balancer.core.scheduling.worker_choice import AwaitWorker, has_unasked_pool


def set_wait_timers(core: CoreState, request: Request, now: float, *, is_patient: bool) -> None:
    """Limit a queued request's waits: for a first worker, for the worker of its session key and,
    unless it ``is_patient``, for a dead worker to come back. A timer that is set keeps its time."""
    limits = core.limits
    waits = request.waits
    if is_patient:
        if waits.grace_alarm is not None:
            core.timers.cancel(waits.grace_alarm)
            request.waits = waits._replace(grace_alarm=None)
    elif waits.grace_alarm is None:
        alarm = core.timers.set(now + limits.grace_s, GraceEnded(request.id))
        request.waits = waits._replace(grace_alarm=alarm)

    timeout_s = limits.queue_timeout_s
    if timeout_s is not None and not request.runs.attempts and waits.queue_alarm is None:
        alarm = core.timers.set(now + timeout_s, QueueTimedOut(request.id))
        request.waits = request.waits._replace(queue_alarm=alarm)

    affinity = request.placement.affinity
    if affinity is None or limits.sticky_wait_s is None:
        return
    if affinity.may_wait and affinity.alarm is None:
        # The time in which it may wait for other requests of a batch does not count.
        ends_at = request.wait_ends_at(now, limits.sticky_wait_s + limits.batch_wait_s)
        affinity.alarm = core.timers.set(ends_at, StickyWaitEnded(request.id))


def waits_to_deadline(request: Request, awaited: AwaitWorker, limits: Limits) -> bool:
    """Return True if a request may wait for an unavailable worker until its deadline, and not only
    for ``grace_s``. That worker must be alive, or one that our launcher starts."""
    is_expected = awaited.is_alive or (awaited.is_starting and limits.revive_grace_s is None)
    if request.history.done is not None and not request.runs.overdue:
        # Its work is done, so only another handler is worth a long wait.
        return is_expected and has_unasked_pool(request)
    return is_expected


def set_batch_timer(core: CoreState, request: Request, pool: Pool) -> None:
    """Have the pool's queue checked when the request has waited long enough to share a batch."""
    ends_at = batch_wait_deadline(request, core.limits)
    alarm = pool.batch_wait_alarm
    if alarm is None or not alarm.is_set or ends_at < alarm.when:
        core.timers.cancel(alarm)
        pool.batch_wait_alarm = core.timers.set(ends_at, BatchWaitEnded(pool.name))
