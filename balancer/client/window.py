"""How many requests of a ``map``, or of a client's submitted calls, are in flight.

The others wait in the client, because thousands would fill the cluster's queue. If the cluster
refuses an item for lack of room, and has not run it, the item is sent again. The window is then
halved, once for all requests that were in flight together. An item that is refused while no other
request is in flight has failed for good.

A long queue makes no cluster faster, so the window grows only while answers are quick: by one with
each answer within a quarter of the timeout, and after a slower answer or a refusal by one for each
full window of answers within half of it. That also serves a cluster of an earlier version, which
counts the timeout of an item from its arrival.
"""

import math
import os
from collections.abc import Set
from heapq import heappop, heappush
from itertools import count
from typing import Any, Generic, TypeVar

from balancer.client.call import DEFAULT_PRIORITY, Call, DefaultTimeout, PackedRequest
from balancer.wire.reply import Reply

IN_FLIGHT_MAX = 64
PAUSE_MAX_S = 5.0
LACK_OF_ROOM = frozenset({(429, "client_limit"), (503, "queue_full"), (504, "deadline")})
"""Only a cluster of an earlier version lets the deadline of an item pass before its work."""

Key = TypeVar("Key")


class Window(Generic[Key]):
    """Decides which request is sent when. It does no I/O, and knows each request by a key."""

    def __init__(
        self,
        size: int = IN_FLIGHT_MAX,
        size_max: int = IN_FLIGHT_MAX,
        refusals: Set[tuple[int, str]] = LACK_OF_ROOM,
    ) -> None:
        """Begin with ``size`` requests in flight. An item is sent again after ``refusals``."""
        self.size, self._size_max, self._refusals = size, size_max, refusals
        self.ranks: dict[Key, tuple[int, int, Key]] = {}
        """The priority and the number of each request, whether it waits or is in flight."""
        self._waiting: list[tuple[int, int, Key]] = []
        """The ranks of the requests that wait, as a heap. Removed ones are skipped."""
        self.in_flight: dict[Key, tuple[int, float, bool]] = {}
        """The number of each sending, its time, and whether other requests were in flight."""
        self.name = os.urandom(8)
        """The ``item_of`` of its items."""
        self._numbers = count()
        self._sends = self._sends_at_halving = self._quick_answers = 0
        self._is_growing_fast = True
        self._resumes_at = -math.inf

    def add(self, key: Key, request: PackedRequest) -> None:
        """Let a request wait for its turn."""
        priority = DEFAULT_PRIORITY if request.priority is None else request.priority
        rank = priority, next(self._numbers), key
        heappush(self._waiting, rank)
        self.ranks[key] = rank

    def remove(self, key: Key) -> None:
        """Forget a request that has ended or is no longer wanted."""
        self.in_flight.pop(key, None)
        self.ranks.pop(key, None)

    def has_room(self, now: float) -> bool:
        return len(self.in_flight) < self.size and now >= self._resumes_at

    def wakes_at(self, now: float) -> float:
        """Return when the pause that a full cluster has asked for ends; infinity if none."""
        return self._resumes_at if now < self._resumes_at else math.inf

    def next_to_send(self, now: float) -> Key | None:
        """Return the request to send now, if there is one. Call ``record_sent`` when it is sent."""
        while self._waiting and self._waiting[0][2] not in self.ranks:
            heappop(self._waiting)
        return self._waiting[0][2] if self._waiting and self.has_room(now) else None

    def record_sent(self, key: Key, now: float) -> None:
        heappop(self._waiting)
        self._sends += 1
        self.in_flight[key] = self._sends, now, bool(self.in_flight)

    def is_final(self, key: Key, call: Call[Any], reply: Reply, now: float) -> bool:
        """Record a reply, and return True if it ends its request. Otherwise that waits again."""
        number, sent_at, had_others = self.in_flight.pop(key, (self._sends, now, False))
        if reply.status == 200:
            self._grow((now - sent_at) / call.timeout_s)
        elif call.request.item_of is not None and (had_others or number < self._sends):
            is_refused = (reply.status, reply.reason) in self._refusals
            if is_refused and not reply.may_have_run:
                self._shrink(number, now + min((reply.retry_after_ms or 0) / 1000, PAUSE_MAX_S))
                heappush(self._waiting, self.ranks[key])
                return False
        self.ranks.pop(key, None)
        return True

    def _shrink(self, number: int, resumes_at: float) -> None:
        self._is_growing_fast, self._quick_answers = False, 0
        self._resumes_at = max(self._resumes_at, resumes_at)
        if number > self._sends_at_halving:
            self._sends_at_halving = self._sends
            self.size = max(1, min(self.size, len(self.in_flight) + 1) // 2)

    def _grow(self, share_of_timeout: float) -> None:
        self._is_growing_fast &= share_of_timeout <= 1 / 4
        self._quick_answers = self._quick_answers + 1 if share_of_timeout <= 1 / 2 else 0
        if self._is_growing_fast or self._quick_answers >= self.size:
            self._quick_answers = 0
            self.size = min(self.size + 1, self._size_max)


class SubmitWindow(Window[Key]):
    """The window of a client's submitted calls. A call without a timeout is an item."""

    def add(self, key: Key, request: PackedRequest) -> None:
        if type(request.timeout_s) is DefaultTimeout:
            request.item_of = self.name
        if not self.ranks:  # the refusals of earlier calls say nothing about these
            self.size = IN_FLIGHT_MAX
        super().add(key, request)
