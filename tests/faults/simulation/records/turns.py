"""The model's record of fairness in the queue: which client and which priority was served when.

A *turn* is one hand-over of queued work to a worker. A whole batch is one turn.
"""

from collections import Counter, defaultdict

from tests.faults.simulation.records.records import OpenRequest, Violation

SHARE = 16
"""Of so many turns, each of the two lower priorities has one, and so have the suspects."""
_LAST = 3
"""The number of priorities, and the rank of the suspects."""

Rank = tuple[int, bool]


class TurnCounts:
    """Counts the turns of clients and priorities. ``check_forward`` updates it for each attempt."""

    def __init__(self) -> None:
        self.attempts = 0
        self._turns: Counter[str] = Counter()
        """The number of turns of each pool so far."""
        self._lower_at: defaultdict[tuple[str, bool], list[int]] = defaultdict(list)
        """For each pool, the numbers of the turns in which a lower priority went before a higher
        one, and apart from them those in which a suspect went first."""
        self._served_at: defaultdict[tuple[object, ...], int] = defaultdict(int)
        """When each client and each sender was last served from the queue, as a count of all
        attempts."""
        self._passed: Counter[tuple[str, int]] = Counter()
        """For each pool and priority, how many turns in a row went to more urgent requests."""

    def note_served(self, request: OpenRequest, pool: str, *, is_turn: bool) -> None:
        """Note that a request leaves the queue. Without ``is_turn``, its client has not used up its
        turn in the pool."""
        if not request.failed:
            for name in (*_names(request, ""), *(_names(request, pool) if is_turn else ())):
                self._served_at[name] = self.attempts + 1

    def note_waited(
        self, request: OpenRequest, pool: str, *, is_turn: bool, is_usual: bool
    ) -> None:
        """Count the turn of a queued request. ``is_usual`` means that a worker has just replied and
        gets the next request of its pool. Only then do lower priorities count as passed over."""
        self._turns[pool] += is_turn
        for priority in range(_LAST):
            if rank_of(request)[0] >= priority:
                self._passed[pool, priority] = 0
            elif is_usual and is_turn:
                self._passed[pool, priority] += 1

    def has_had_its_turn(self, request: OpenRequest, other: OpenRequest, pool: str) -> bool:
        """Whether ``other`` should go before ``request``. It should if it is an earlier request of
        the same client. It also should if the pool has served the client of ``request`` while
        ``other`` waited, and no pool has served the client of ``other`` since."""
        if request is other:
            return False
        for mine, others in zip(_names(request, ""), _names(other, ""), strict=True):
            if mine != others:
                last_at = self._served_at[(pool, *mine[1:])]
                return max(other.waits_since, self._served_at[others]) < last_at
        return other.arrived.request < request.arrived.request

    def take_lower_turn(self, request: OpenRequest, pool: str) -> None:
        """Note that a request goes although more urgent ones wait. Raise Violation if that happens
        too often.

        A request may take its turn early, if those before it must wait for something else. So the
        check allows one such turn more than is due.
        """
        now, before = self._turns[pool], self._lower_at[pool, request.is_suspect]
        most = 2 if request.is_suspect else 3
        if len(before) >= most and now - before[-most] < SHARE:
            raise Violation("turn", f"{request.arrived} overtakes the urgent: {before[-3:]}, {now}")
        before.append(now)

    def is_starved(self, other: OpenRequest, pool: str) -> bool:
        """Whether the request was passed over too often. Two lower priorities may share the turns,
        and some turns are lost when workers come and go."""
        passed = self._passed[pool, other.arrived.priority]
        return min(self.attempts - other.waits_since, passed) >= 4 * SHARE


def _names(request: OpenRequest, pool: str) -> tuple[tuple[object, ...], ...]:
    """Return the keys of the request's connection, and of its sender on that connection."""
    arrived = request.arrived
    connection = pool, arrived.priority, arrived.client
    return connection, (*connection, arrived.sender)


def is_of_same(one: OpenRequest, other: OpenRequest) -> bool:
    """Whether the two are untried requests of the same client and priority."""
    return not (one.failed or other.failed) and _names(one, "") == _names(other, "")


def rank_of(request: OpenRequest) -> Rank:
    """Return the request's sort key in the queue: by priority, then retries before new requests.
    Suspects come last."""
    return _LAST if request.is_suspect else request.arrived.priority, not request.failed
