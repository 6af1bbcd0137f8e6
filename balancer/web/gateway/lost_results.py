"""Log that the gateway has made an error of a worker's good answer.

The balancer has counted such a request as answered, so no other line of the log tells of it. The
error for the caller may quote the result's keys. So the log gets a fixed text instead.
"""

from balancer.text.printable_text import excerpt
from balancer.web.access import WarningLog
from balancer.web.gateway.http_request import read_caller
from balancer.web.http_exchange import HttpExchange
from balancer.wire.reply import Reply

CHARSET = "it cannot be written in the charset of its media type; the response says why"
NOT_JSON = "it cannot be written as JSON; the response says why"
_CAUSES = {"not_json": NOT_JSON, "garbled": "it cannot be read; the response says why"}
"""By the ``reason`` of the reply that stands in place of the answer."""


def log_if_lost(warnings: WarningLog, exchange: HttpExchange, reply: Reply) -> None:
    """Log the reply if it is an error that stands in place of a worker's answer."""
    if reply.reason in _CAUSES:
        log_lost(warnings, exchange, reply.worker, reply.status, _CAUSES[reply.reason])


def log_lost(
    warnings: WarningLog, exchange: HttpExchange, worker: str, status: int, cause: str
) -> None:
    """Log, at most once a minute for each cause, that a worker's answer has become this status."""
    event = f"the answer of {worker} for {excerpt(exchange.path)!r} became a {status}"
    if caller := read_caller(exchange.headers, with_trace=False):
        event += f" (X-Request-Id {caller['caller_id']!r})"
    warnings.warn(event, cause)
