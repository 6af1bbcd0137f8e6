"""Handle the timers that end a request's wait: the request is refused, or scheduled again."""

from balancer.core.core_state import CoreState
from balancer.core.events import (
    BatchWaitEnded,
    DeadlinePassed,
    DeferralEnded,
    GraceEnded,
    QueueTimedOut,
    Reason,
    StickyWaitEnded,
)
from balancer.core.pools.pool import Member
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.attempts import Attempts
from balancer.core.scheduling.overload import record_missed_deadline
from balancer.core.scheduling.scheduler import Scheduler
from balancer.core.scheduling.worker_choice import choose


class EndedWaits:
    """Refuses or schedules the requests that have waited for as long as they may."""

    def __init__(
        self, core: CoreState, requests: Requests, scheduler: Scheduler, attempts: Attempts
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._attempts = attempts

    def on_deadline_passed(self, event: DeadlinePassed, now: float) -> None:
        request = self._requests[event.request]
        record_missed_deadline(request, self._core, self._requests.queue, now)
        self._requests.refuse(request, Reason.DEADLINE, now)

    def on_queue_timed_out(self, event: QueueTimedOut, now: float) -> None:
        self._requests.refuse(self._requests[event.request], Reason.QUEUE_TIMEOUT, now)

    def on_grace_ended(self, event: GraceEnded, now: float) -> None:
        self._requests.give_up(self._requests[event.request], now)

    def on_deferral_ended(self, event: DeferralEnded, now: float) -> None:
        """Schedule a request that was held back as a risk to workers."""
        request = self._requests[event.request]
        self._requests.suspects.on_deferral_ended(request, now)
        if request.id in self._requests.queue:
            self._requests.queue.remove(request)
            self._scheduler.schedule(request, now)

    def on_sticky_wait_ended(self, event: StickyWaitEnded, now: float) -> None:
        """Let any worker take a request that has waited too long for its session's worker."""
        request = self._requests[event.request]
        assert request.placement.affinity is not None
        request.placement.affinity.reset(may_wait=False)
        choice = choose(request)
        if not isinstance(choice, Member):
            return  # it keeps its place in the queue
        if request.waits.is_deferred or self._core.limits.batch_wait_s:
            # Queued again by itself, it would lose its place among the waiting requests.
            self._scheduler.must_reschedule = True
        else:
            self._requests.queue.remove(request)
            self._attempts.start(request, choice, now)

    def on_batch_wait_ended(self, event: BatchWaitEnded, now: float) -> None:
        """Serve the requests of this pool that have waited long enough to share a batch."""
        for pool in self._core.pools:
            if pool.name == event.pool:
                for member in reversed(list(pool.idle.values())):
                    self._scheduler.serve(member, now, skip_deferred=True)
