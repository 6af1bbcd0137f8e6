"""Decide which requests of a ``map`` are in flight, and find out how many the cluster can handle.

The timeout of an item begins when it is sent. If too many are in flight, the last ones spend their
time in the queue and fail although nothing is wrong with them. Such an item is sent again and the
window is halved, at most once for all items that were in flight at that time.

The window begins below its maximum and grows by one with each answer that arrives within a quarter
of the timeout. After the first slower answer or the first failure it grows by one for each full
window of answers within half of the timeout. An item that fails with no other item in flight has
failed for good.

An item with ``once`` cannot be sent again if it was started too late. Fewer of these are therefore
in flight, and each has a longer timeout. It is enough even if one worker has to handle all of them
and each takes as long as an attempt may take, if the timeout holds three attempts, as by default.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from typing import Any, Generic, TypeVar

from balancer.client.call import PackedRequest
from balancer.text.units import checked_seconds
from balancer.wire.reply import Reply

WINDOW = 64
WINDOW_AT_START = 16
WINDOW_ONCE_MAX = 12
TIMEOUT_FACTOR_ONCE = 4
BUFFERED_WINDOWS = 8
"""How many answers are kept while an earlier one is missing, as a multiple of the window."""
FAILURES_MAX = 3
RUNS_MAX = 2
"""An item that failed FAILURES_MAX times, or may have run RUNS_MAX times, is sent alone. If it
hangs every worker that gets it, it must not do so again at each size of the window."""
PAUSE_MAX_S = 5.0

_OVERLOADED = {
    (429, "client_limit"),
    (503, "queue_full"),
    (503, "queue_timeout"),
    (504, "deadline"),
}

Payload = TypeVar("Payload")


@dataclass(slots=True, eq=False)
class _MapItem(Generic[Payload]):
    payload: Payload
    sent_at: float = 0.0
    send_number: int = 0
    """The position of its latest send among all sends of the map."""
    had_others_in_flight: bool = False
    must_run_alone: bool = False
    failures: int = 0
    runs: int = 0


class MapPlan(Generic[Payload]):
    """The flow control of one ``Client.map``: decides when each payload (an item) is sent. It does
    no I/O: the caller passes the time, sends the items, and reports the replies."""

    def __init__(
        self,
        *,
        window: int,
        timeout_s: float,
        once: bool,
        keep_going: bool = False,
        ordered: bool = True,
    ) -> None:
        """Prepare a ``map`` with at most ``window`` requests in flight. With ``keep_going`` it
        continues after a failed request. Without ``ordered``, it yields answers as they arrive."""
        if window < 1:
            raise ValueError(f"window must be 1 or more, not {window}")
        self._keep_going = keep_going
        self._ordered = ordered
        self._window_max = min(window, WINDOW_ONCE_MAX) if once else window
        self.window = min(WINDOW_AT_START, self._window_max)
        """The number of items that may be in flight now."""
        factor = TIMEOUT_FACTOR_ONCE if once and window > 1 else 1
        self.timeout_s = type(timeout_s)(timeout_s * factor)  # a default timeout stays one
        """The timeout of each item, in seconds. The caller raises it if the cluster allows more."""
        self._once = once
        self._is_growing_fast = True
        self._good_answers = 0
        self._items: dict[int, _MapItem[Payload]] = {}
        """The items without an answer, by number."""
        self._to_send: list[int] = []
        """The numbers of the items to send, as a heap: the lowest is sent first."""
        self._in_flight: dict[int, _MapItem[Payload]] = {}
        self._running_alone: int | None = None
        """The number of the item in flight that must be alone, if there is one."""
        self._answers: dict[int, Reply | Exception] = {}
        self._added = self._taken = self._sends = self._sends_at_shrinking = 0
        self._is_complete = False
        # Nothing is sent before this time, because the balancer asked the client to wait.
        self._resumes_at = -math.inf

    @property
    def is_done(self) -> bool:
        """Return True if the map has no more payloads and has handed out every answer."""
        return self._is_complete and self._taken == self._added

    # --- decisions ------------------------------------------------------------------------------

    def wants_item(self, now: float) -> bool:
        """Return True if the map has room to send another payload now. The caller then passes one
        to ``add``, or calls ``complete`` if there is none."""
        return (
            not self._is_complete
            and not self._to_send
            and self._has_room(now)
            and self._added - self._taken < BUFFERED_WINDOWS * self._window_max
        )

    def must_wait(self, now: float) -> bool:
        """Return True if the map is blocked until a reply arrives or a pause in sending ends."""
        can_go_on = self.wants_item(now) or self._can_send(now) or self._has_answer()
        return not can_go_on and not self.is_done

    def wakes_at(self, now: float) -> float:
        """Return when the pause that an overloaded balancer asked for ends; infinity if none."""
        return self._resumes_at if now < self._resumes_at else math.inf

    def add(self, payload: Payload | Exception) -> None:
        """Queue the map's next payload for sending. For a payload that could not be encoded, pass
        the exception instead: it becomes that payload's result."""
        if isinstance(payload, Exception):
            self._answers[self._added] = payload
        else:
            heappush(self._to_send, self._added)
            self._items[self._added] = _MapItem(payload)
        self._added += 1

    def complete(self) -> None:
        """Record that the map's input has no more payloads."""
        self._is_complete = True

    def next_to_send(self, now: float) -> tuple[int, Payload] | None:
        """Return the index and the payload of the map's next request; None if none may go now."""
        if not self._to_send or not self._can_send(now):
            return None
        number = heappop(self._to_send)
        item = self._items[number]
        self._sends += 1
        item.sent_at, item.send_number = now, self._sends
        item.had_others_in_flight = bool(self._in_flight)
        if len(self._in_flight) == 1:
            for other in self._in_flight.values():
                other.had_others_in_flight = True
        self._in_flight[number] = item
        if item.must_run_alone:
            self._running_alone = number
        return number, item.payload

    def answers(self) -> Iterator[tuple[int, Reply | Exception]]:
        """Yield the replies that the map may hand out now, each with the index of its payload. A
        payload that could not be encoded has its exception in place of a reply."""
        while self._has_answer():
            number = self._taken if self._ordered else next(iter(self._answers))
            self._taken += 1
            yield number, self._answers.pop(number)

    def _has_answer(self) -> bool:
        return self._taken in self._answers if self._ordered else bool(self._answers)

    def _can_send(self, now: float) -> bool:
        if not self._to_send or not self._has_room(now):
            return False
        return not (self._in_flight and self._items[self._to_send[0]].must_run_alone)

    def _has_room(self, now: float) -> bool:
        is_open = self._running_alone is None and now >= self._resumes_at
        return is_open and len(self._in_flight) < self.window

    # --- results --------------------------------------------------------------------------------

    def ended(self, number: int, reply: Reply, now: float) -> None:
        """Record the reply to one request of the map. After an overload, queue it again."""
        item = self._in_flight.pop(number)
        if number == self._running_alone:
            self._running_alone = None
        if reply.status == 200:
            self._grow(now - item.sent_at)
        elif self._was_overload(item, reply):
            self._send_again(number, item, reply, now)
            return
        elif not self._keep_going:
            # The map ends with this failure, so later items are not needed.
            self._is_complete = True
            self._to_send.clear()
        del self._items[number]
        self._answers[number] = reply

    def _was_overload(self, item: _MapItem[Payload], reply: Reply) -> bool:
        if not item.had_others_in_flight or (self._once and reply.may_have_run):
            return False
        return (reply.status, reply.reason) in _OVERLOADED

    def _send_again(self, number: int, item: _MapItem[Payload], reply: Reply, now: float) -> None:
        self._shrink(item)
        if reply.retry_after_ms is not None:
            pause_s = min(max(reply.retry_after_ms / 1000, 0.0), PAUSE_MAX_S)
            self._resumes_at = max(self._resumes_at, now + pause_s)
        item.failures += 1
        item.runs += reply.may_have_run
        item.must_run_alone = item.failures >= FAILURES_MAX or item.runs >= RUNS_MAX
        heappush(self._to_send, number)

    def _shrink(self, item: _MapItem[Payload]) -> None:
        self._is_growing_fast = False
        self._good_answers = 0
        if item.send_number > self._sends_at_shrinking:
            self._sends_at_shrinking = self._sends
            self.window = max(1, min(self.window, len(self._in_flight) + 1) // 2)

    def _grow(self, took_s: float) -> None:
        self._is_growing_fast &= took_s * 4 <= self.timeout_s
        self._good_answers = self._good_answers + 1 if took_s * 2 <= self.timeout_s else 0
        if self._is_growing_fast or self._good_answers >= self.window:
            self._good_answers = 0
            self.window = min(self.window + 1, self._window_max)


Pack = Callable[[Any], PackedRequest | Exception]
"""Encodes a payload of a map, or returns why it cannot."""


def prepare_map(
    timeout: float, *, window: int, once: bool, keep_going: bool, ordered: bool, **options: Any
) -> tuple[MapPlan[PackedRequest], Pack, dict[int, Any] | None]:
    """Check the arguments of a ``map``. Return its flow control and a function that encodes its
    payloads. Unless ``ordered``, also return the dict in which that function keeps them by
    index."""
    timeout_s = checked_seconds("timeout", timeout)  # before the plan multiplies it
    plan: MapPlan[PackedRequest] = MapPlan(
        window=window, timeout_s=timeout_s, once=once, keep_going=keep_going, ordered=ordered
    )
    options.update(timeout_s=plan.timeout_s, once=once)
    PackedRequest.pack(None, **options)
    numbers, unanswered = count(), None if ordered else dict[int, Any]()

    def pack(payload: Any) -> PackedRequest | Exception:
        if unanswered is not None:
            unanswered[next(numbers)] = payload
        try:
            return PackedRequest.pack(payload, **options)
        except (TypeError, ValueError, OverflowError) as error:
            if not keep_going:
                raise
            return error

    return plan, pack, unanswered
