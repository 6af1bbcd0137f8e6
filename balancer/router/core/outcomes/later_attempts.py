"""Give a request another attempt after a delay, because its handler has raised ``Retry``."""

from balancer.protocol.vocabulary import AttemptFailure, Reason, RetryLater
from balancer.router.core.core_state import CoreState
from balancer.router.core.outcomes.failover import Failover
from balancer.router.core.pools.pool import Worker
from balancer.router.core.requests.request_lifecycle import Request, Step
from balancer.router.core.requests.requests import Requests
from balancer.router.core.requests.wait_log import WaitCause
from balancer.router.core.scheduling.item_clock import charge_attempt
from balancer.router.core.timer_events import RetryDue

FIRST_DELAY_S = 0.1
"""The delay after a request's first ``Retry``, if the handler names none."""
DELAY_MAX_S = 5.0
"""The delay doubles with each further ``Retry``, up to this limit."""


class LaterAttempts:
    """Lets a request wait outside the queue until the delay is over, and then schedules it."""

    def __init__(self, core: CoreState, requests: Requests, failover: Failover) -> None:
        self._core = core
        self._requests = requests
        self._failover = failover

    def retry_later(self, request: Request, worker: Worker, reply: RetryLater, now: float) -> None:
        """End an attempt whose handler raised ``Retry``, and set the timer for the next one.

        The request is refused instead if it must not run twice, or if the delay would pass its
        deadline.
        """
        self._requests.record_failed_attempt(request, worker.id, AttemptFailure.RETRY, now)
        charge_attempt(request, AttemptFailure.RETRY)
        if request.runs.has_running_attempt:
            return  # the request was hedged, and the second worker goes on with it
        request.move(Step.ATTEMPT_FAILED)
        due_at = now + (reply.delay_s or _delay_s(request))
        is_too_late = due_at + self._core.limits.try_start_min_s > request.deadline
        if request.placement.is_final or is_too_late:
            detail = f"the handler asked for a later attempt: {reply.error}"
            self._requests.refuse(request, Reason.EXHAUSTED, now, detail)
        else:
            timer = self._core.timers.set(due_at, RetryDue(request.id))
            request.waits = request.waits._replace(grace_timer=timer)
            request.record_wait(WaitCause.RETRY_DELAY, now)

    def on_retry_due(self, event: RetryDue, now: float) -> None:
        """Schedule a request again when the delay after its handler's ``Retry`` is over."""
        request = self._requests[event.request]
        request.waits = request.waits._replace(grace_timer=None)
        self._failover.send_to_next_worker(request, now)


def _delay_s(request: Request) -> float:
    times = [tried.why for tried in request.history.tried].count(AttemptFailure.RETRY)
    times += request.history.unlisted_retries
    return float(min(DELAY_MAX_S, FIRST_DELAY_S * 2 ** min(times - 1, 10)))
