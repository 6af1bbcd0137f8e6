"""The timers of the core: a heap of instants, each with the event that is due at that instant.

The deadlines of requests are not in the heap, but in a sorted queue of their own. Every request has
a deadline and almost none reaches it, so deadlines must cost as little as possible. A new deadline
is almost always the latest, and is then just appended. It needs no ``Timer`` and is never
cancelled: its entry is skipped if the request has ended.
"""

from bisect import insort
from collections import deque
from collections.abc import Container
from heapq import heapify, heappop, heappush

from balancer.protocol.vocabulary import RequestId
from balancer.router.core.timer_events import DeadlinePassed, TimerEvent

_TIDY_FROM = 512
"""The queue of deadlines is searched for the entries of ended requests only if it is longer than
this."""


class Timer:
    """One timer: when it is due, and the event that it then fires. It is cheap to cancel."""

    __slots__ = ("event", "when")

    def __init__(self, when: float, event: TimerEvent) -> None:
        self.when = when
        self.event: TimerEvent | None = event
        """The event to fire, or None once the timer has fired or was cancelled."""

    @property
    def is_set(self) -> bool:
        """Return True if the timer was neither cancelled nor fired."""
        return self.event is not None


class Timers:
    """All timers of the balancer, ordered by time. At equal times the deadlines of requests fire
    first, then the other timers in the order in which they were set."""

    def __init__(self, open_requests: Container[RequestId]) -> None:
        """Begin without timers. A deadline fires only if its request is still in
        ``open_requests``."""
        # Each entry is (instant, serial number, timer). Tuples are compared in C, and the serial
        # numbers are unique, so a comparison never reaches the ``Timer`` objects.
        self._heap: list[tuple[float, int, Timer]] = []
        self._order = 0
        self._cancelled = 0
        """How many entries of the heap belong to cancelled timers."""
        self._open_requests = open_requests
        self._requests: deque[tuple[float, RequestId]] = deque()
        """The deadlines of requests, earliest first."""
        self._tidy_at = _TIDY_FROM

    def __len__(self) -> int:
        """Return the number of timers that are set, without the deadlines of requests."""
        return len(self._heap) - self._cancelled

    def set_deadline(self, request: RequestId, when: float) -> None:
        """Have ``DeadlinePassed`` fire at ``when``, if the request is still open then. A deadline
        that was set earlier for the same request is not removed, and fires, too."""
        requests = self._requests
        if requests and when < requests[-1][0]:
            insort(requests, (when, request))
        else:
            requests.append((when, request))

    def set(self, when: float, event: TimerEvent) -> Timer:
        self._order += 1
        timer = Timer(when, event)
        heappush(self._heap, (when, self._order, timer))
        return timer

    def cancel(self, timer: Timer | None) -> None:
        """Cancel the timer. Do nothing for None, or for a timer that has fired or was
        cancelled."""
        if timer is None or timer.event is None:
            return
        timer.event = None
        self._cancelled += 1
        # A cancelled timer stays in the heap until it reaches the top. Most timers are cancelled
        # long before they are due, so rebuild the heap when they make up more than half of it.
        if self._cancelled > 256 and self._cancelled * 2 > len(self._heap):
            self._heap = [entry for entry in self._heap if entry[2].event is not None]
            heapify(self._heap)
            self._cancelled = 0

    def next(self) -> float | None:
        """Return the instant at which the next timer is due, or None."""
        if len(self._requests) > self._tidy_at:
            self._tidy()
        timers = self._heap
        requests = self._requests
        while timers and timers[0][2].event is None:
            heappop(timers)
            self._cancelled -= 1
        while requests and requests[0][1] not in self._open_requests:
            requests.popleft()
        if requests and (not timers or requests[0][0] <= timers[0][0]):
            return requests[0][0]
        return timers[0][0] if timers else None

    def _tidy(self) -> None:
        """Remove the deadlines of ended requests. ``next`` drops them only from the front of the
        queue, so they pile up behind a request that stays open for long."""
        is_open = self._open_requests.__contains__
        self._requests = deque([entry for entry in self._requests if is_open(entry[1])])
        self._tidy_at = max(_TIDY_FROM, 2 * len(self._requests))

    def is_due_next(self, kind: type[TimerEvent], now: float) -> bool:
        """Return True if the next timer is due already, and its event is of this kind."""
        when = self.next()
        if when is None or when > now or not self._heap or self._heap[0][0] != when:
            return False
        return type(self._heap[0][2].event) is kind

    def pop_due(self, now: float) -> TimerEvent | None:
        """Remove the earliest timer that is due and return its event, or return None. The caller
        must handle the event before it calls again, because the handler may cancel the next
        timer."""
        when = self.next()
        if when is None or when > now:
            return None
        if self._requests and self._requests[0][0] == when:
            return DeadlinePassed(self._requests.popleft()[1])
        timer = heappop(self._heap)[2]
        event = timer.event
        timer.event = None
        return event
