"""What may go wrong while what is broken: anything else that fails is the cluster's own fault.

A good request of one of our clients has hardly any excuse: whoever dies, another worker or the next
balancer answers it. What was sent ``once`` may die with its worker; that, and what was sent by a
client that sends nothing twice, may be lost with its connection.

A 504 is excused only by what measurably happened to that request: downtime, and its own lost
attempts. No fault excuses it by being near.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from tests.chaos.configuration import REVIVE_GRACE_S
from tests.chaos.history import STRIKES, Fault, Operation, Outcome
from tests.chaos.lost_time import LostTime

EARLY_MARGIN_S = 0.05
"""So long before its deadline a request may be given up: nothing can be done in what is left."""
LOSSES_MAX = 3
"""Connections that our client may lose before it gives up a call."""
STRIKES_MAX = 3
"""Of so many workers that it has lost a request is taken for the cause."""

LATE, EXHAUSTED, NO_REPLY = "504 deadline", "503 exhausted", "no reply"
POISONED, QUEUE_FULL = "500 poisoned", "503 queue_full"
LOST, DRAINING, UNREACHABLE = "503 connection_lost", "503 draining", "503 unreachable"

EXPECTED: dict[str, set[str]] = {
    "echo": {"200"},
    "hurried": {"200", LATE, QUEUE_FULL},  # P11: it gives way if it cannot finish
    "crash": {POISONED, EXHAUSTED},
    "hang": {POISONED, EXHAUSTED},
    "leak": {"200"},
    "empty": {"200"},
    "nobody": {EXHAUSTED},
    "garbage": {"200"},
    "large": {"200"},
    "slow": {"200"},
    "long": {"200"},
    "raise": {"500 handler_error"},
    "chatter": {"200"},
}
"""How each kind of request ends where nothing stands in its way."""


@dataclass(frozen=True, slots=True)
class Excuse:
    """What a kind of fault excuses, until ``margin_s`` after its end."""

    margin_s: float
    of_all: frozenset[str] = frozenset()
    of_once: frozenset[str] = frozenset()
    """For what is sent ``once``: the cluster may not try it again."""
    of_hurried: frozenset[str] = frozenset()
    """For what cannot wait until a new client is let in."""
    of_fragile: frozenset[str] = frozenset()
    """For what is sent ``once``, or by a client that sends nothing twice: it may be lost."""
    cuts_connections: bool = False
    delays: bool = False
    """Replies come late to clients that do not look at the clock themselves."""
    only_proxied: bool = False


_WORKER = Excuse(3.0, of_once=frozenset({EXHAUSTED}))
"""All else goes to the next worker. The margin is the time to find a frozen one."""
_CUT = Excuse(
    1.0,
    of_once=frozenset({EXHAUSTED}),
    of_fragile=frozenset({LOST, NO_REPLY}),
    cuts_connections=True,
)
_PROXY = Excuse(
    3.5,
    delays=True,
    of_fragile=frozenset({LOST, NO_REPLY}),
    cuts_connections=True,
    only_proxied=True,
)

EXCUSES: dict[str, Excuse] = {
    "kill": _WORKER,
    "kill-forking": _WORKER,
    "stop": _WORKER,
    "crash": _WORKER,
    "hang": _WORKER,
    "endless-wait": Excuse(3.0),  # a timeout costs its neighbours nothing
    "stop-template": Excuse(1.0),  # see _has_lacked_a_template
    "kill-balancer": _CUT,
    "stop-balancer": Excuse(0.5, delays=True, of_hurried=frozenset({UNREACHABLE})),
    "kill-launcher": _CUT,
    "drain": Excuse(
        1.0,
        of_all=frozenset({DRAINING}),
        of_fragile=frozenset({LOST, NO_REPLY}),
        cuts_connections=True,
    ),
    "descriptors": Excuse(
        0.5, of_fragile=frozenset({NO_REPLY}), of_hurried=frozenset({UNREACHABLE})
    ),
    "latency": Excuse(0.5, delays=True, only_proxied=True),
    "slices": Excuse(0.5, delays=True, only_proxied=True),
    "reset": _PROXY,
    "blackhole": _PROXY,
}
"""What is not here excuses nothing."""
TAKE_WORKERS_AWAY = {"kill", "kill-forking", "stop", "crash", "hang"}


class Faults:
    """Which faults an operation may blame."""

    def __init__(self, faults: Iterable[Fault]) -> None:
        windows = [
            (f.began_at, f.ended_at + EXCUSES[f.kind].margin_s, f.kind)
            for f in faults
            if f.kind in EXCUSES
        ]
        self._windows = sorted(windows)
        self._begins = [begin for begin, _, _ in self._windows]
        self._longest_s = max((end - begin for begin, end, _ in windows), default=0.0)

    def during(self, begin: float, end: float) -> Sequence[str]:
        """The kind of each fault whose time touches this one."""
        return [kind for _, kind in self._touching(begin, end)]

    def _touching(self, begin: float, end: float) -> Iterator[tuple[float, str]]:
        """When each of them ends to count, and its kind."""
        first = bisect_right(self._begins, begin - self._longest_s)
        last = bisect_right(self._begins, end)
        return ((until, kind) for _, until, kind in self._windows[first:last] if until >= begin)

    def held_up(self, operation: Operation, until: float) -> bool:
        """Whether the request or its reply may have lain somewhere longer than its time."""
        return self.held_up_until(operation, until) is not None

    def held_up_until(self, operation: Operation, until: float) -> float | None:
        """Until when it may have lain somewhere: what was free again must come soon."""
        ends = (
            end
            for end, kind in self._windows_to_blame(operation, until)
            if EXCUSES[kind].delays or EXCUSES[kind].cuts_connections
        )
        return max(ends, default=None)

    def cuts(self, operation: Operation, until: float) -> int:
        """How many connections it may have lost, and so have been sent again."""
        kinds = self._to_blame(operation, until)
        return sum(EXCUSES[kind].cuts_connections for kind in kinds)

    def excuse(self, operation: Operation, outcome: Outcome) -> bool:
        """Whether the operation may have ended so."""
        if is_early_504(operation, outcome):
            return False
        cuts = self.cuts(operation, outcome.at)
        if outcome.label in EXPECTED[operation.kind]:
            return bool(cuts) or not _is_given_up_early(operation, outcome)
        if cuts and self._is_excused_by_cuts(operation, outcome, cuts):
            return True
        is_hurried = operation.kind == "hurried"
        if is_hurried and outcome.label == NO_REPLY and self.held_up(operation, outcome.at):
            return True
        kinds = self._to_blame(operation, outcome.at)
        if _has_lacked_a_template(operation, outcome, kinds):
            return True
        is_fragile = operation.once or operation.shell in ("req", "dealer")
        if operation.kind == "empty" and outcome.label == EXHAUSTED:
            is_lost = operation.once and _has_lost_its_worker(outcome, kinds)
            return is_lost or _has_lacked_one(operation, outcome, kinds)
        if outcome.label == POISONED:
            return self._has_met_one_each_time(operation, outcome)
        return any(
            outcome.label in EXCUSES[kind].of_all
            or (operation.once and outcome.label in EXCUSES[kind].of_once)
            or (is_hurried and outcome.label in EXCUSES[kind].of_hurried)
            or (is_fragile and outcome.label in EXCUSES[kind].of_fragile)
            for kind in kinds
        )

    def _has_met_one_each_time(self, operation: Operation, outcome: Outcome) -> bool:
        """An innocent one is taken for poison where somebody else took each of its workers, one
        after the other, since it was asked."""
        strikes = sum(why in STRIKES for _, why in outcome.tried)
        begins = {
            begin
            for begin, _, kind in self._windows
            if kind in TAKE_WORKERS_AWAY and operation.invoked_at <= begin <= outcome.at
        }
        return len(begins) >= strikes >= STRIKES_MAX

    def _is_excused_by_cuts(self, operation: Operation, outcome: Outcome, cuts: int) -> bool:
        if outcome.label == LOST and cuts >= LOSSES_MAX:
            return True
        is_time_over = outcome.at >= operation.deadline
        return is_time_over and outcome.label in (LOST, UNREACHABLE)

    def _to_blame(self, operation: Operation, until: float) -> Sequence[str]:
        return [kind for _, kind in self._windows_to_blame(operation, until)]

    def _windows_to_blame(self, operation: Operation, until: float) -> Iterator[tuple[float, str]]:
        return (
            (end, kind)
            for end, kind in self._touching(operation.invoked_at, until)
            if operation.via_proxy or not EXCUSES[kind].only_proxied
        )


def is_excused_by_lost_time(operation: Operation, outcome: Outcome, lost: LostTime) -> bool:
    """A 504 that is not early is excused if downtime, its proxy's included, and its own lost
    attempts together cover more than half of the request's time. A crash or a hang cannot succeed
    anyway, so one lost attempt is enough. For ``queue_full`` only the balancer's downtime counts.
    """
    if outcome.label == QUEUE_FULL:
        return lost.seconds(lost.down) > operation.timeout_s / 2
    if outcome.label != LATE or is_early_504(operation, outcome):
        return False
    if operation.kind in ("crash", "hang") and lost.attempts:
        return True
    return lost.seconds(lost.down, lost.proxy, lost.attempts, lost.held) > operation.timeout_s / 2


def is_early_504(operation: Operation, outcome: Outcome) -> bool:
    return outcome.label == LATE and outcome.at < operation.deadline - EARLY_MARGIN_S


def _is_given_up_early(operation: Operation, outcome: Outcome) -> bool:
    """Whether somebody was left to ask: whatever may be run again goes to a second worker."""
    tried = {worker for worker, _ in outcome.tried}
    return outcome.label == EXHAUSTED and not operation.once and len(tried) < 2


def _has_lost_its_worker(outcome: Outcome, kinds: Sequence[str]) -> bool:
    """Return True if a fault ended the last attempt, and no earlier one."""
    strikes = [number for number, (_, why) in enumerate(outcome.tried, 1) if why in STRIKES]
    return strikes == [len(outcome.tried)] and not TAKE_WORKERS_AWAY.isdisjoint(kinds)


def _has_lacked_a_template(operation: Operation, outcome: Outcome, kinds: Sequence[str]) -> bool:
    """No worker starts while the template is frozen, and to find it frozen takes longer than
    ``revive_grace``. So a request may wait in vain if workers were lost, too."""
    has_waited = outcome.at - operation.invoked_at >= REVIVE_GRACE_S
    has_lost = not {*TAKE_WORKERS_AWAY, "kill-launcher", "drain"}.isdisjoint(kinds)
    return outcome.label == EXHAUSTED and "stop-template" in kinds and has_waited and has_lost


def _has_lacked_one(operation: Operation, outcome: Outcome, kinds: Sequence[str]) -> bool:
    """What three of four workers decline needs the fourth: a drain does not bring it back, and who
    dies, with a successor that is frozen or a balancer that does not look, may be away for long."""
    has_waited = outcome.at - operation.invoked_at >= REVIVE_GRACE_S
    return "drain" in kinds or (has_waited and not TAKE_WORKERS_AWAY.isdisjoint(kinds))
