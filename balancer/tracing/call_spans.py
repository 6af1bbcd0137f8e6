"""The OpenTelemetry span that a client records for each ``call``, ``map`` or ``stream``."""

from collections.abc import AsyncGenerator, Generator, Iterator
from concurrent.futures import Future
from contextlib import aclosing
from typing import Any

from opentelemetry.trace import SpanKind, StatusCode, set_span_in_context

from balancer.errors import ClusterError
from balancer.protocol.wire.reply import Reply
from balancer.protocol.wire.trace_context import parent_in
from balancer.tracing.tracer import PROPAGATOR, TRACER, span_name


class CallSpan:
    """The span of one call, map or stream. It is a child of the caller's current span, and ends
    with its ``with`` block, or with the future of a submitted call.

    It never becomes the current span itself. The caller's own code runs between the items of a map
    or a stream, and the spans of that code would wrongly become children of this one.
    """

    def __init__(self, what: str, route: str | None) -> None:
        self._span = TRACER.start_span(span_name(what, route), kind=SpanKind.CLIENT)
        fields: dict[str, str] = {}
        PROPAGATOR.inject(fields, set_span_in_context(self._span))
        self.header_fields = parent_in(fields) or None
        """The trace context to send in the header of each request, or None if there is none. It
        makes the spans of the workers' attempts children of this span."""

    def record(self, reply: Reply) -> Reply:
        """Mark the span as failed if the reply is an error. Return the reply."""
        if reply.status != 200:
            self._span.set_status(StatusCode.ERROR, reply.error)
            self._span.set_attributes({"failover.status": reply.status, "error.type": reply.reason})
        if reply.request:
            self._span.set_attribute("failover.request", reply.request)
        return reply

    def __enter__(self) -> CallSpan:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        self.end(error)

    def end(self, error: BaseException | None = None) -> None:
        """End the span, and mark it as failed if ``error`` is an ``Exception``. Other errors, such
        as a cancellation or the ``GeneratorExit`` after a ``break`` in the caller's loop, are no
        failure."""
        if isinstance(error, ClusterError):
            self.record(error.reply)
        elif isinstance(error, Exception):
            self._span.set_status(StatusCode.ERROR)
            self._span.set_attribute("error.type", type(error).__qualname__)
        self._span.end()

    def end_with(self, future: Future[Any]) -> None:
        """End the span when the future is done."""
        future.add_done_callback(lambda it: self.end(None if it.cancelled() else it.exception()))

    def around[Item](self, items: Iterator[Item]) -> Generator[Item]:
        """Yield the items, and end the span when the iteration ends."""
        with self:
            yield from items

    async def around_async[Item](self, items: AsyncGenerator[Item]) -> AsyncGenerator[Item]:
        """Yield the items of an async generator, and end the span when the iteration ends."""
        with self:
            async with aclosing(items):
                async for item in items:
                    yield item
                    del item  # Do not keep a large item in memory while waiting for the next.
