"""With ``--otel``: run a web application inside the span of its attempt."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import TYPE_CHECKING

from balancer.wire.worker_messages import END_REPLY
from balancer.worker.app.exchange import Exchange
from balancer.worker.handler import current_request

if TYPE_CHECKING:  # without the option, nothing of OpenTelemetry is imported
    from balancer.tracing.attempt_spans import AttemptSpans

_NO_SPAN = nullcontext()


def span_of(exchange: Exchange) -> AbstractContextManager[None]:
    """Return what runs a web application inside the span of its attempt, if that is traced."""
    spans = current_request.spans
    return _NO_SPAN if spans is None else _in_span(spans, exchange)


@contextmanager
def _in_span(spans: "AttemptSpans", exchange: Exchange) -> Iterator[None]:
    span = spans.start(exchange.task, exchange.request["method"])
    exchange.request["headers"] = span.as_parent_in(exchange.request["headers"])
    try:
        with span:
            yield
    finally:
        span.record_response(exchange.request, exchange.response.status)
        span.end(exchange.error_reply or (END_REPLY if exchange.response.is_complete else None))
