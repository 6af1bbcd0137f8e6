"""The tracer, the propagator and the form of span names, which clients and workers share."""

from opentelemetry import trace
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

TRACER = trace.get_tracer("failover-cluster")
"""The tracer of all our spans. It uses the tracer provider that the user's code sets, even if the
provider is set after this module was imported."""
PROPAGATOR = TraceContextTextMapPropagator()
"""Writes and reads the trace context in our own messages. Their format is always W3C Trace Context,
whichever propagator the user's code has chosen."""


def span_name(what: str, route: str | None) -> str:
    return f"{what} {route}" if route else what
