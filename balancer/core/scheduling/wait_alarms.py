"""The timers that end a request's wait in the queue before its deadline."""

from balancer.core.events import BatchWaitEnded, GraceEnded, QueueTimedOut, StickyWaitEnded
from balancer.core.pools.pool import Pool
from balancer.core.pools.session_affinity import Affinity
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.batches import batch_wait_deadline


class WaitAlarms:
    """Set the timers of waiting requests. They are cancelled when an attempt begins."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._deadlines = requests.deadlines

    def set(self, request: Request, now: float, *, is_alive: bool) -> None:
        """Set the timers that refuse the request, and the one that lets any worker take it. While a
        worker is alive for it, only the queue timeout refuses it."""
        limits = self._requests.limits
        if is_alive:
            if request.grace_alarm is not None:
                self._deadlines.cancel(request.grace_alarm)
                request.grace_alarm = None
        elif request.grace_alarm is None:
            request.grace_alarm = self._deadlines.set(now + limits.grace_s, GraceEnded(request.id))
        timeout_s = limits.queue_timeout_s
        if timeout_s is not None and not request.attempts and request.queue_alarm is None:
            request.queue_alarm = self._deadlines.set(now + timeout_s, QueueTimedOut(request.id))
        if request.affinity is not None and limits.sticky_wait_s is not None:
            self._set_sticky_wait(request, request.affinity, now, limits.sticky_wait_s)

    def _set_sticky_wait(
        self, request: Request, affinity: Affinity, now: float, wait_s: float
    ) -> None:
        if affinity.may_wait and affinity.alarm is None:
            # The time in which it may wait for other requests of a batch does not count.
            ends_at = request.wait_ends_at(now, wait_s + self._requests.limits.batch_wait_s)
            affinity.alarm = self._deadlines.set(ends_at, StickyWaitEnded(request.id))

    def set_batch_wait(self, request: Request, pool: Pool) -> None:
        """Check the queue again when the request has waited long enough to share a batch."""
        ends_at = batch_wait_deadline(request, self._requests.limits)
        if (
            pool.batch_wait_alarm is None
            or not pool.batch_wait_alarm.is_set
            or ends_at < pool.batch_wait_alarm.when
        ):
            self._deadlines.cancel(pool.batch_wait_alarm)
            pool.batch_wait_alarm = self._deadlines.set(ends_at, BatchWaitEnded(pool.name))
