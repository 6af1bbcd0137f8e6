"""OpenTelemetry tracing (``--otel``): send workers the caller's trace context, and have them record
the spans that dead workers could not.

Normally a worker records the span of its own attempt. The balancer cannot export the span of a lost
attempt itself, because it runs no user code and so has no exporter.

A lost attempt therefore waits here until another worker can record it. It is sent along with the
next request to any worker, which is usually the retry of the same request, or with the first ping
of a new worker. If the attempt that carries it is lost too, both wait again.
"""

import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from balancer.protocol.vocabulary import AttemptFailure, RequestId, WorkerId
from balancer.protocol.wire.trace_context import (
    LOST_BYTES_MAX,
    LostAttempt,
    Trace,
    fields_for,
    size_bytes_of,
)
from balancer.router.clients.open_requests import ClientRequest, route_for_worker
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.reports.stream_requests import StreamRequests

WAITING_MAX = 10_000
"""The most lost attempts that wait for a worker to record them. Beyond this number, the oldest are
dropped."""
_RECORDED_BY_WORKER = {AttemptFailure.EMPTY, AttemptFailure.RETRY}
"""The failures in which the worker has sent a valid reply, and so has recorded the span itself."""

Waiting = tuple[RequestId, LostAttempt]


class Sent(NamedTuple):
    """The details of a request that are needed for the span of a lost attempt. They are copied when
    the request goes to a worker, because a streamed result may fail later, when the balancer no
    longer has the client's message that began the stream."""

    traceparent: str
    tracestate: str
    route: str


class LostAttempts:
    """The lost attempts that no worker has recorded yet."""

    def __init__(
        self,
        open_requests: Mapping[RequestId, ClientRequest],
        request_name: Callable[[int], str],
        find_worker: Callable[[WorkerId], object],
    ) -> None:
        self._open_requests = open_requests
        self._request_name = request_name
        self._streams = StreamRequests(find_worker)
        self._traced: dict[RequestId, Sent] = {}
        """The trace details of each open request that has a trace and was sent to a worker."""
        self._waiting: deque[Waiting] = deque(maxlen=WAITING_MAX)
        self._carried: dict[RequestId, list[Waiting]] = {}
        """The lost attempts that were sent along with each open request. They are kept so that they
        can wait again if the attempt of that request is lost too."""
        self._ended: list[RequestId] = []
        """The requests that ended in the previous call of ``record``."""

    def record(self, now: float, event: ev.Event | None, actions: Sequence[act.Action]) -> None:
        """Note which attempts fail and which requests end in these actions. Call this before the
        actions are performed, so that an action that sends the request to the next worker can carry
        the attempt that was just lost."""
        # Forget the requests that ended in the previous call only now. One list of actions may both
        # forward a request and end it, and the forwarding stores its entries after ``record``.
        for request in self._ended:
            self._traced.pop(request, None)
            self._carried.pop(request, None)
        self._ended.clear()
        for action in self._streams.join(now, event, actions):
            if isinstance(action, act.AttemptFailed):
                self._on_failed(action)
            elif isinstance(action, act.Answer | act.Refuse | act.Forget):
                self._ended.append(action.request)

    def _on_failed(self, failed: act.AttemptFailed) -> None:
        carried = self._carried.pop(failed.request, [])
        if failed.why in _RECORDED_BY_WORKER:
            return
        self._waiting += carried
        if (sent := self._traced.get(failed.request)) is not None:
            ended_ns = time.time_ns()
            lost = LostAttempt(
                sent.traceparent,
                self._request_name(failed.request),
                sent.route,
                failed.attempt,
                failed.worker.slot,
                failed.why.value,
                ended_ns - int(failed.took_s * 1e9),
                ended_ns,
                sent.tracestate,
            )
            self._waiting.append((failed.request, lost))

    def trace_for(self, request: RequestId, *, has_room: bool = True) -> Trace | None:
        """Return the ``trace`` field for a request that is sent to a worker now, or None if there
        is nothing to send. The field has the caller's trace context and, with ``has_room``, lost
        attempts for the worker to record."""
        header = self._open_requests[request].header
        trace: dict[str, Any] = {**(header.parent or {})}
        if trace:
            self._traced[request] = Sent(
                trace["traceparent"], trace.get("tracestate", ""), route_for_worker(header) or ""
            )
        if self._waiting and has_room:
            taken = self._take(lambda _: True)
            self._carried.setdefault(request, []).extend(taken)
            trace |= fields_for([lost for _, lost in taken])
        return trace or None

    def trace_for_ping(self) -> Trace | None:
        """Return the ``trace`` field for a new worker's first ping, with lost attempts for it to
        record. The attempts of requests that are still open are left out: such a request may kill
        this worker too, before the worker has exported their spans."""
        taken = self._take(lambda request: request not in self._open_requests)
        return fields_for([lost for _, lost in taken]) if taken else None

    def _take(self, is_wanted: Callable[[RequestId], bool]) -> list[Waiting]:
        """Remove and return the latest lost attempts whose requests ``is_wanted`` accepts, as many
        as fit into a header."""
        taken: list[Waiting] = []
        skipped: list[Waiting] = []
        room_bytes = LOST_BYTES_MAX
        while self._waiting:
            request, lost = self._waiting[-1]
            if not is_wanted(request):
                skipped.append(self._waiting.pop())
                continue
            room_bytes -= size_bytes_of(lost)
            if room_bytes < 0 and taken:
                break
            taken.append(self._waiting.pop())
        self._waiting += reversed(skipped)
        return taken
