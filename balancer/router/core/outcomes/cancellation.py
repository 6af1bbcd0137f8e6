"""Cancel requests: forget them, and kill the workers that are busy with nothing else.

A worker that is busy with a batch continues, because the other requests of the batch need it. So
does a worker that cannot be killed. A worker with lanes is not killed either: it is told to cancel
that one request.
"""

from balancer.protocol.vocabulary import AttemptFailure, Reason
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import RequestCancelled, RequestsRecalled
from balancer.router.core.outcomes.workers import Workers
from balancer.router.core.pools.pool import Worker
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests


class Cancellation:
    """Handles the requests that their clients cancel or ask to have back."""

    def __init__(self, core: CoreState, requests: Requests, workers: Workers) -> None:
        self._core = core
        self._requests = requests
        self._workers = workers

    def on_cancelled(self, event: RequestCancelled, now: float) -> None:
        """End a cancelled request without a reply. With ``stops_work``, also kill the workers that
        run only that request."""
        request = self._requests.find(event.request)
        if request is None:
            return
        workers = self._workers_to_kill(request) if event.stops_work else []
        self._requests.drop(request, is_cancelled=event.stops_work)
        for worker in workers:
            self._workers.kill(worker, AttemptFailure.DIED, now, is_unneeded=True)

    def on_recalled(self, event: RequestsRecalled, now: float) -> None:
        """Refuse the client's requests on which no worker has worked. The client has asked to have
        them back, in order to send them elsewhere."""
        for request in self._requests.of(event.client):
            was_put_off = any(one.why is AttemptFailure.RETRY for one in request.history.tried)
            has_run = was_put_off or request.history.may_have_run
            if not (has_run or request.runs.has_running_attempt):
                self._requests.refuse(request, Reason.NO_WORKERS, now)

    def _workers_to_kill(self, request: Request) -> list[Worker]:
        """Return the workers and lanes that run this request and no other, and that can be killed
        or cancelled. There are two if the request is hedged."""
        workers = map(self._core.pools.find, request.runs.at_work())
        return [one for one in workers if one is not None and _can_be_killed_for(one, request)]


def _can_be_killed_for(worker: Worker, request: Request) -> bool:
    assignment = worker.assignment
    return worker.can_be_killed and assignment is not None and assignment.requests == (request.id,)
