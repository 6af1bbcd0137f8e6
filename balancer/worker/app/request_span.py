"""With ``--otel``: run each call of a web application inside an OpenTelemetry span.

There is one span for each attempt.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from balancer.protocol.wire.worker_messages import END_REPLY
from balancer.worker.app.exchange import Exchange
from balancer.worker.current_request import current_request
from balancer.worker.logs.error_log import log_error
lazy from balancer.tracing.attempt_spans import AttemptSpan

_NO_SPAN = nullcontext(lambda: None)


def span_of(exchange: Exchange) -> AbstractContextManager[Callable[[], None]]:
    """Return a context manager that runs a web application inside the span of this attempt. Without
    tracing it does nothing.

    It yields a function that ends the span early, for an application that keeps working after its
    response.
    """
    spans = current_request.spans
    if spans is None:
        return _NO_SPAN
    try:
        return _in_span(spans.start_http(exchange.task, exchange.request), exchange)
    except Exception as error:
        # Starting a span runs the user's sampler and propagators, which may raise anything.
        log_error(
            f"request {exchange.task.id!r} has no span, because starting the OpenTelemetry span "
            "failed",
            error,
            exchange.task.id,
        )
        return _NO_SPAN


@contextmanager
def _in_span(span: AttemptSpan, exchange: Exchange) -> Iterator[Callable[[], None]]:
    def end() -> None:
        span.record_status(exchange.response.status)
        span.end(exchange.error_reply or (END_REPLY if exchange.response.is_complete else None))

    try:
        with span:
            yield end
    finally:
        end()
