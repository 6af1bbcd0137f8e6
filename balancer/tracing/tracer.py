"""What the spans of clients and workers share."""

from opentelemetry import trace
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

TRACER = trace.get_tracer("failover-cluster")
"""It uses the provider that the user's code sets, even if that happens later."""
PROPAGATOR = TraceContextTextMapPropagator()
"""The wire format is W3C Trace Context, whichever propagator the user's code has chosen."""


def span_name(what: str, route: str | None) -> str:
    return f"{what} {route}" if route else what
