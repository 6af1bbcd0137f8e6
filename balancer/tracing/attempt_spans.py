"""The OpenTelemetry spans that a worker records: for its own attempts, and for lost attempts.

A dead worker cannot export the span of its attempt. So the balancer passes the facts of each lost
attempt to another worker (``router/reports/lost_attempts.py``), which records the span.
"""

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from contextvars import Token

from opentelemetry import context
from opentelemetry.context import Context
from opentelemetry.trace import Span, SpanKind, StatusCode, set_span_in_context

from balancer.protocol.vocabulary import Outcome
from balancer.protocol.wire.http_messages import HttpRequest
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.trace_context import LostAttempt, lost_attempts_in, parent_in
from balancer.protocol.wire.worker_reply import decode_worker_reply
from balancer.tracing import http_requests
from balancer.tracing.tracer import PROPAGATOR, TRACER, span_name

_OUTCOMES = {Outcome.NOTHING: "empty", Outcome.DONE: "answer"}
"""The values of the span attribute ``failover.outcome`` for two outcomes that are renamed, to match
the output of the command ``failover-cluster trace`` and the list ``Reply.tried``. Any other outcome
is reported as the value of its enum member, except that an answer with an error status is
``error``."""


class AttemptSpans:
    """Starts the spans of one worker."""

    def __init__(self, worker: str) -> None:
        self._worker = worker
        self._open: dict[tuple[str, int], Span] = {}
        """The spans that have not ended yet, by the id of the request and the number of the
        attempt."""

    def start(self, task: Task) -> AttemptSpan:
        """Start the span of an attempt, as a child of its caller's span if there is one."""
        return self._start(task, task.route, _caller_of(task), SpanKind.SERVER, {})

    def start_http(self, task: Task, request: HttpRequest) -> AttemptSpan:
        """Start the span of an attempt in which a web application answers an HTTP request. Where
        ``http_requests.pass_on`` allows it, also write this span into the request's header
        ``traceparent``, so that it becomes the parent of the application's own spans."""
        parent = http_requests.read_context(request, _caller_of(task))
        attributes = http_requests.attributes_of(request)
        method = str(attributes["http.request.method"]).replace("_OTHER", "HTTP")
        is_instrumented = http_requests.has_instrumentation()
        kind = SpanKind.INTERNAL if is_instrumented else SpanKind.SERVER
        attempt = self._start(task, method, parent, kind, attributes)
        http_requests.pass_on(request, attempt.span, may_begin_trace=not is_instrumented)
        if is_instrumented:
            attempt.inside = context.get_current()
        return attempt

    def _start(
        self,
        task: Task,
        route: str | None,
        parent: Context,
        kind: SpanKind,
        attributes: dict[str, str | int],
    ) -> AttemptSpan:
        attributes = attributes | _attributes(task.id, task.attempt, self._worker)
        span = TRACER.start_span(span_name("attempt", route), parent, kind, attributes)
        self._open[task.id, task.attempt] = span
        return AttemptSpan(span, set_span_in_context(span, parent), lambda: self._on_ended(task))

    def _on_ended(self, task: Task) -> None:
        self._open.pop((task.id, task.attempt), None)
        # Record the lost attempts that came with this request only now, when the request ends. If
        # this worker dies before it replies, the balancer passes them to another worker. Had we
        # recorded them at the start, they would then be recorded twice.
        self.record_lost(task)

    def record_lost(self, task: Task) -> None:
        """Record a span for each lost attempt that the balancer has attached to this request or
        ping."""
        for lost in lost_attempts_in(task.trace):
            _record_lost(lost)

    def record_exception(self, task: Task, kind: str, message: str, stack: str) -> None:
        """Add an exception of the handler to the span of its attempt."""
        with suppress(KeyError):
            span = self._open[task.id, task.attempt]
            span.set_attribute("error.type", kind)
            fields = {"type": kind, "message": message, "stacktrace": stack}
            span.add_event("exception", {f"exception.{key}": text for key, text in fields.items()})


class AttemptSpan:
    """The span of one attempt. Run the user's code in a ``with`` block of this object, so that the
    span is the current one there. A stream enters the block again for each chunk."""

    _token: Token[Context]
    _has_failed_response = False

    def __init__(self, span: Span, inside: Context, on_ended: Callable[[], None]) -> None:
        self.span = span
        self.inside = inside
        """The OpenTelemetry context that is active while the user's code runs in the ``with``
        block."""
        self._on_ended: Callable[[], None] | None = on_ended

    def __enter__(self) -> None:
        self._token = context.attach(self.inside)

    def __exit__(self, *_: object) -> None:
        # A generator may yield while a span of its own is current. Keep that context, so that the
        # generator continues in it for the next chunk.
        self.inside = context.get_current()
        context.detach(self._token)

    def record_status(self, status: int) -> None:
        """Add the status code of the HTTP response to the span. A ``status`` of 0 means that the
        response has not begun, and is ignored."""
        if status and self._on_ended is not None:
            self.span.set_attribute("http.response.status_code", status)
            if status >= 500:
                self._has_failed_response = True
                self.span.set_attribute("error.type", str(status))
                self.span.set_status(StatusCode.ERROR)

    def end(self, reply: Sequence[bytes] | None) -> None:
        """End the span, with the outcome that the worker's last reply shows. ``reply`` is None if
        the attempt was cancelled. Further calls do nothing."""
        on_ended, self._on_ended = self._on_ended, None
        if on_ended is not None:
            outcome = "cancelled" if reply is None else self._record_reply(reply)
            self.span.set_attribute("failover.outcome", outcome)
            self.span.end()
            on_ended()

    def _record_reply(self, frames: Sequence[bytes]) -> str:
        """Set the status of the span, and return the outcome of the attempt."""
        reply = decode_worker_reply(frames, sys.maxsize, is_trusted=True)
        if self._has_failed_response and reply.status < 400:
            return "error"
        if reply.outcome is not Outcome.ANSWER or reply.status < 400:
            return _OUTCOMES.get(reply.outcome, reply.outcome.value)
        if reply.status >= 500:
            self.span.set_status(StatusCode.ERROR, reply.error)
        return "error"


def _caller_of(task: Task) -> Context:
    return PROPAGATOR.extract(parent_in(task.trace), Context())


def _record_lost(lost: LostAttempt) -> None:
    span = TRACER.start_span(
        span_name("lost attempt", lost.route),
        PROPAGATOR.extract(parent_in(lost._asdict()), Context()),
        SpanKind.SERVER,
        _attributes(lost.request, lost.attempt, lost.worker),
        start_time=lost.began_ns,
    )
    span.set_attributes({"failover.outcome": lost.why, "error.type": lost.why})
    span.set_status(StatusCode.ERROR, f"{lost.worker}: {lost.why}")
    span.end(lost.ended_ns)


def _attributes(request: str, attempt: int, worker: str) -> dict[str, str | int]:
    return {"failover.request": request, "failover.attempt": attempt, "failover.worker": worker}
