"""Give the answers of a web application their HTTP statuses, for logs, traces and metrics.

For the core each response is a result with the status 200, so no status causes a failover.
"""

from dataclasses import replace

from balancer.core.events import Answer, WorkerReply
from balancer.core.fast_dataclass import record
from balancer.wire.http_messages import status_of


@record
class AppReply(WorkerReply):
    """A reply with an application's response, or with its first chunk."""

    http_status: int = 200


def with_app_status(answer: Answer) -> Answer:
    """Return the answer with an ``AppReply`` if it has a response whose status is not 200."""
    reply = answer.reply
    http_status = status_of(reply.value)
    if http_status == 200:
        return answer
    return replace(answer, reply=AppReply(reply.outcome, reply.status, http_status=http_status))


def shown_status(reply: WorkerReply) -> int:
    """Return the status that the client of this reply sees."""
    return reply.http_status if isinstance(reply, AppReply) else reply.status
