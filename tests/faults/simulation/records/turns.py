"""Whose turn it is among the clients of a line, by what each of them got while others waited."""

from collections import Counter, defaultdict

from tests.faults.simulation.records.records import OpenRequest, Violation

SHARE = 16
"""Of so many turns, each of the two lower priorities has one."""
_LAST = 3
"""Behind all priorities."""

Rank = tuple[int, bool]


class TurnCounts:
    """Tell it each try after it was checked."""

    def __init__(self) -> None:
        self.attempts = 0
        self._turns: Counter[str] = Counter()
        """How often a worker of each pool was sent something that had waited."""
        self._lower_at: defaultdict[str, list[int]] = defaultdict(list)
        """When a lower priority had its turns: the counts of its pool's turns."""
        self._served_at: defaultdict[tuple[object, ...], int] = defaultdict(int)
        """When each client and sender was last served from the line: the count of all tries."""
        self._passed: Counter[tuple[str, int]] = Counter()
        """Turns in a row that were for others, by pool and priority."""

    def note_served(self, request: OpenRequest, pool: str, *, is_turn: bool) -> None:
        """It goes to a worker after it has waited. If that is no turn, its client may go on."""
        if not request.failed:
            for name in (*_names(request, ""), *(_names(request, pool) if is_turn else ())):
                self._served_at[name] = self.attempts + 1

    def note_waited(
        self, request: OpenRequest, pool: str, *, is_turn: bool, is_usual: bool
    ) -> None:
        """It is usual that a worker has replied and gets the next request of its pool."""
        self._turns[pool] += is_turn
        for priority in range(_LAST):
            if request.arrived.priority >= priority:
                self._passed[pool, priority] = 0
            elif is_usual and is_turn:
                self._passed[pool, priority] += 1

    def has_had_its_turn(self, request: OpenRequest, other: OpenRequest, pool: str) -> bool:
        """Whether the client was last served by the pool while the other one waited, who was not
        served since by any; or the other request is an earlier one of the same client."""
        if request is other:
            return False
        for mine, others in zip(_names(request, ""), _names(other, ""), strict=True):
            if mine != others:
                last_at = self._served_at[(pool, *mine[1:])]
                return max(other.waits_since, self._served_at[others]) < last_at
        return other.arrived.request < request.arrived.request

    def take_lower_turn(self, request: OpenRequest, pool: str) -> None:
        """A request goes though more urgent ones wait. It may take a turn that comes soon, if those
        before it must wait for something else; so three turns are counted together."""
        now, before = self._turns[pool], self._lower_at[pool]
        if len(before) > 2 and now - before[-3] < SHARE:
            raise Violation("turn", f"{request.arrived} overtakes the urgent: {before[-3:]}, {now}")
        before.append(now)

    def is_starved(self, other: OpenRequest, pool: str) -> bool:
        """Whether the request was passed over too often. Two lower priorities may share the turns,
        and some turns are lost when workers come and go."""
        passed = self._passed[pool, other.arrived.priority]
        return min(self.attempts - other.waits_since, passed) >= 4 * SHARE


def _names(request: OpenRequest, pool: str) -> tuple[tuple[object, ...], ...]:
    """The connection, and the one behind it."""
    arrived = request.arrived
    connection = pool, arrived.priority, arrived.client
    return connection, (*connection, arrived.sender)


def is_of_same(one: OpenRequest, other: OpenRequest) -> bool:
    """Whether the two are untried requests of the same client and priority."""
    return not (one.failed or other.failed) and _names(one, "") == _names(other, "")


def rank_of(request: OpenRequest) -> Rank:
    """By priority, and who comes back from a failed try first."""
    return request.arrived.priority, not request.failed
