"""Ask again later, because a handler has raised ``Retry``: what it needs is not available now."""

from balancer.core.events import Reason, RetryDue, RetryLater, Why
from balancer.core.pools.pool import Member
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.request_phases import Signal
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.scheduler import Scheduler

FIRST_DELAY_S = 0.1
DELAY_MAX_S = 5.0
"""Without a delay of its own, a request waits twice as long each time, up to this."""


class LaterRetries:
    """Requests that wait for their next attempt. They are in no queue and keep no worker busy."""

    def __init__(self, requests: Requests, scheduler: Scheduler) -> None:
        self._requests = requests
        self._scheduler = scheduler

    def add(self, request: Request, member: Member, reply: RetryLater, now: float) -> None:
        """End the attempt, and set the time of the next one. Refuse the request if that would be
        too late, or if the request must not run twice."""
        self._requests.record_failed_try(request, member.worker, Why.RETRY, now)
        if request.worker is not None:
            return  # it was hedged, and the other attempt goes on
        request.move(Signal.TRY_FAILED)
        due_at = now + (reply.delay_s or _delay_s(request))
        if request.is_final or due_at + self._scheduler.limits.try_start_min_s > request.deadline:
            detail = f"the handler asked for a later attempt: {reply.error}"
            self._requests.refuse(request, Reason.EXHAUSTED, now, detail)
        else:
            request.grace_alarm = self._requests.deadlines.set(due_at, RetryDue(request.id))

    def on_due(self, event: RetryDue, now: float) -> None:
        """Schedule the request again."""
        request = self._requests.find(event.request)
        assert request is not None
        request.grace_alarm = None
        self._scheduler.schedule(request, now, is_joining=True)


def _delay_s(request: Request) -> float:
    times = sum([tried.why is Why.RETRY for tried in request.tried])
    return float(min(DELAY_MAX_S, FIRST_DELAY_S * 2 ** min(times - 1, 10)))
