"""Give the answers of a web application their HTTP statuses, for logs, traces and metrics.

The core sees every HTTP response as a successful result with the status 200, so that no HTTP status
causes a failover. Reports should show the real status, so it is read from the response here.
"""

from dataclasses import replace

from balancer.protocol.fast_dataclass import record
from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import BadRequestReply, WorkerReply
from balancer.protocol.wire.http_messages import status_of
from balancer.router.core import actions as act


@record
class AppReply(WorkerReply):
    """A worker's reply that held a web application's response, or the first chunk of it, together
    with the HTTP status of that response."""

    http_status: int = 200


def with_app_status(answer: act.Answer) -> act.Answer:
    """Return the answer as reports should see it. If it holds an HTTP response whose status is not
    200, return a copy whose reply is an ``AppReply`` with that status."""
    reply = answer.reply
    http_status = status_of(reply.value) if answer.route == APP_ROUTE else 200
    if http_status == 200:
        return answer
    return replace(answer, reply=AppReply(reply.outcome, reply.status, http_status=http_status))


def shown_status(reply: WorkerReply) -> int:
    """Return the status that an HTTP client sees for this reply."""
    return reply.http_status if isinstance(reply, AppReply | BadRequestReply) else reply.status
