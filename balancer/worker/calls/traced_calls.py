"""With ``--otel``: run the handler's calls inside the spans of their attempts."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from balancer.wire.binary_task import BEGIN, Task
from balancer.wire.worker_messages import EMPTY_REPLY
from balancer.worker.handler import Handler, current_request

if TYPE_CHECKING:  # without the option, nothing of OpenTelemetry is imported
    from balancer.tracing.attempt_spans import AttemptSpan, AttemptSpans

Answerer = Callable[[Task, Handler, int], list[bytes]]


def record_lost(ping: Task) -> None:
    """Record the lost attempts of other workers that have come with a ping."""
    if current_request.spans is not None:
        current_request.spans.record_lost(ping)


def answer_in_span(
    spans: "AttemptSpans", answer: Answerer, task: Task, handler: Handler, max_body_bytes: int
) -> list[bytes]:
    """Return what ``answer`` returns. If that begins a stream, the span ends with the stream."""
    if task.stream not in (None, BEGIN):
        return answer(task, handler, max_body_bytes)
    span = spans.start(task)
    with span:
        reply = answer(task, handler, max_body_bytes)
    if task.stream == BEGIN and handler.stream is not None:
        handler.stream = TracedStream(handler.stream, span)
    else:
        span.end(reply)
    return reply


class TracedStream:
    """A ``GeneratorStream`` whose generator runs inside the span of its attempt."""

    def __init__(self, stream: Any, span: "AttemptSpan") -> None:
        self._stream = stream
        self._span = span

    def next_reply(self, task: Task, max_body_bytes: int) -> tuple[list[bytes], bool]:
        with self._span:
            reply, has_more = self._stream.next_reply(task, max_body_bytes)
        if not has_more:
            self._span.end(reply)
        return reply, has_more

    def close(self) -> None:
        with self._span:
            self._stream.close()
        self._span.end(None)


def answer_batch_in_spans(
    spans: "AttemptSpans", answer: Callable[[], list[list[bytes]]], batch: list[Task]
) -> list[list[bytes]]:
    """Return what one call of ``batch()`` answers. The span of the first request is current."""
    started = [spans.start(task) for task in batch]
    replies = [EMPTY_REPLY] * len(batch)
    try:
        with started[0]:
            replies = answer()
    finally:
        for span, reply in zip(started, replies, strict=True):
            span.end(reply)
    return replies
