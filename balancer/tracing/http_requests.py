"""Read the trace context and the span attributes from an HTTP request, and update its header
``traceparent``. This is for the span that a worker records around a web application.

The application may have OpenTelemetry instrumentation of its own, which must record the same spans
as it would without our span. So our span is not made current for such an application, and the
sampling decision in the caller's header is never changed.
"""

import sys

from opentelemetry import propagate
from opentelemetry.context import Context
from opentelemetry.trace import Span, get_current_span, set_span_in_context

from balancer.protocol.wire.http_messages import HttpRequest
from balancer.tracing.tracer import PROPAGATOR

_INSTRUMENTATIONS = ("opentelemetry.instrumentation.asgi", "opentelemetry.instrumentation.wsgi")
"""The modules by which to recognise instrumentation: OpenTelemetry's instrumentation of each web
framework imports one of them."""
_KNOWN_METHODS = {
    *("CONNECT", "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "QUERY", "TRACE"),
}


def has_instrumentation() -> bool:
    """Return True if OpenTelemetry's instrumentation for web applications is loaded. If our span
    were current, that instrumentation would ignore the request's headers and record no server
    span."""
    return any(name in sys.modules for name in _INSTRUMENTATIONS)


def read_context(request: HttpRequest, base: Context) -> Context:
    """Return the context ``base``, extended by the trace and the baggage in the request's headers.
    They are read with the propagators that the user has configured."""
    return propagate.extract(_headers_of(request), base)


def attributes_of(request: HttpRequest) -> dict[str, str | int]:
    """Return the span attributes that OpenTelemetry's semantic conventions define for an HTTP
    server. The query string is left out, because it may contain secrets."""
    method, client, server = request["method"], request["client"], request["server"]
    found = {
        "http.request.method": method if method in _KNOWN_METHODS else "_OTHER",
        "http.request.method_original": None if method in _KNOWN_METHODS else method,
        "url.path": request["raw_path"].decode(errors="replace"),
        "url.scheme": request["scheme"],
        "network.protocol.version": request["http_version"],
        "client.address": client and client[0],
        "server.address": server and server[0],
        "server.port": server and server[1],
        "user_agent.original": _headers_of(request).get("user-agent"),
    }
    return {key: value for key, value in found.items() if isinstance(value, str | int)}


def pass_on(request: HttpRequest, attempt: Span, *, may_begin_trace: bool) -> None:
    """Write the span ``attempt`` into the request's header ``traceparent``, so that a framework
    that reads the header records its spans as children of the attempt.

    If the HTTP client has sent a valid ``traceparent``, it is replaced only if the trace id and the
    flags stay the same. Otherwise the header is added only if ``may_begin_trace`` is True.
    """
    caller = get_current_span(PROPAGATOR.extract(_headers_of(request), Context()))
    theirs, ours = caller.get_span_context(), attempt.get_span_context()
    is_same = (theirs.trace_id, theirs.trace_flags) == (ours.trace_id, ours.trace_flags)
    if ours.is_valid and (is_same if theirs.is_valid else may_begin_trace):
        fields: dict[str, str] = {}
        PROPAGATOR.inject(fields, set_span_in_context(attempt))
        others = [pair for pair in request["headers"] if pair[0] != b"traceparent"]
        request["headers"] = [*others, (b"traceparent", fields["traceparent"].encode())]


def _headers_of(request: HttpRequest) -> dict[str, str]:
    """Return the headers by name. The lines of a repeated header are joined by commas."""
    lines: dict[str, list[str]] = {}
    for name, value in request["headers"]:
        lines.setdefault(name.decode("latin-1"), []).append(value.decode("latin-1"))
    return {name: ",".join(values) for name, values in lines.items()}
