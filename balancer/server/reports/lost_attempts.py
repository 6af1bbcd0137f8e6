"""With ``otel``: pass the caller's trace to each attempt, and lost attempts to other workers.

The balancer runs no user code, so it has no exporter. An attempt of a traced request that ends
without a reply waits here until a worker can record it. It goes with the next request for any
worker, which is usually its own failover, or with the first ping of a new worker. If that request
is lost, too, both wait again.
"""

import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from balancer.core.events import (
    Action,
    Answer,
    AttemptFailed,
    AttemptFailure,
    Event,
    Forget,
    Forward,
    Refuse,
    RequestId,
    WorkerId,
)
from balancer.server.clients.open_requests import ClientRequest
from balancer.server.reports.stream_requests import StreamRequests
from balancer.wire.trace_context import (
    LOST_BYTES_MAX,
    LostAttempt,
    Trace,
    fields_for,
    size_bytes_of,
)

WAITING_MAX = 10_000
"""Beyond this number of lost attempts, the oldest are dropped."""
_RECORDED_BY_WORKER = {AttemptFailure.EMPTY, AttemptFailure.RETRY}

Waiting = tuple[RequestId, LostAttempt]


class Sent(NamedTuple):
    """What the span of a lost attempt needs. The first message of a stream is gone by then."""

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
        """The open requests with a trace that a worker has got."""
        self._waiting: deque[Waiting] = deque(maxlen=WAITING_MAX)
        self._carried: dict[RequestId, list[Waiting]] = {}
        """The lost attempts that have gone with each open request."""
        self._ended: list[RequestId] = []

    def record(self, now: float, event: Event | None, actions: Sequence[Action]) -> None:
        """Note the attempts and requests that end. Call it before the actions are performed."""
        # Not earlier: one list of actions may forward a request and end it.
        for request in self._ended:
            self._traced.pop(request, None)
            self._carried.pop(request, None)
        self._ended.clear()
        for action in self._streams.join(now, event, actions):
            if isinstance(action, AttemptFailed):
                self._on_failed(action)
            elif isinstance(action, Answer | Refuse | Forget):
                self._ended.append(action.request)

    def _on_failed(self, failed: AttemptFailed) -> None:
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

    def trace_for(
        self, request: RequestId, route: str | None, *, has_room: bool = True
    ) -> Trace | None:
        """Return the ``trace`` of a request that goes to a worker now."""
        trace: dict[str, Any] = {**(self._open_requests[request].header.parent or {})}
        if trace:
            self._traced[request] = Sent(
                trace["traceparent"], trace.get("tracestate", ""), route or ""
            )
        if self._waiting and has_room:
            taken = self._take(lambda _: True)
            self._carried.setdefault(request, []).extend(taken)
            trace |= fields_for([lost for _, lost in taken])
        return trace or None

    def traces_for(
        self, batch: Sequence[Forward], routes: Sequence[str | None]
    ) -> list[Trace | None]:
        """Return the ``traces`` of a batch. Only its first request has room for lost attempts."""
        traces = [
            self.trace_for(one.request, route, has_room=one is batch[0])
            for one, route in zip(batch, routes, strict=True)
        ]
        return traces if any(traces) else []

    def trace_for_ping(self) -> Trace | None:
        """Return the ``trace`` for a new worker. It leaves out the attempts of open requests,
        because they may kill this worker, too, before it has exported anything."""
        taken = self._take(lambda request: request not in self._open_requests)
        return fields_for([lost for _, lost in taken]) if taken else None

    def _take(self, is_wanted: Callable[[RequestId], bool]) -> list[Waiting]:
        """Remove and return the latest lost attempts, as many as fit into a header."""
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
