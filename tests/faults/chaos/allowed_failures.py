"""Which failures a request may end with. Any other failure is the cluster's own fault.

A failure is excused by what happened to the request: by the attempts that its reply lists, or by a
fault that cut its connection. No excuse depends on how long something took, so a slow machine
changes no verdict. A patient request (see ``request_kinds.py``) may never run out of time.
"""

import math
from bisect import bisect_right
from collections import defaultdict
from itertools import accumulate

from tests.faults.chaos.configuration import BY_HAND, TRY_TIMEOUT_S, WORKERS
from tests.support.history import STRIKES, Fault, History, Operation, Outcome

EARLY_MARGIN_S = 0.05
"""So long before its deadline a request may be given up: nothing can be done in what is left."""
LOSSES_MAX = 3
"""Connections that our client may lose before it gives up a call."""
STRIKES_MAX = 3
"""Of so many workers that it has lost a request is taken for the cause."""

LATE, EXHAUSTED, DISCONNECTED = "504 deadline", "503 exhausted", "no reply disconnected"
POISONED, QUEUE_FULL = "500 poisoned", "503 queue_full"
LOST, DRAINING, UNREACHABLE = "503 connection_lost", "503 draining", "503 unreachable"

EXPECTED: dict[str, set[str]] = {
    "echo": {"200"},
    "hurried": {"200"},
    "crash": {POISONED, EXHAUSTED},
    "hang": {POISONED, EXHAUSTED},
    "leak": {"200"},
    "empty": {"200"},
    "nobody": {EXHAUSTED},
    "garbage": {"200"},
    "large": {"200"},
    "slow": {"200"},
    "raise": {"500 handler_error"},
    "chatter": {"200"},
}
"""How each kind of request ends where nothing stands in its way."""

TAKE_WORKERS_AWAY = {"kill", "kill-forking", "stop", "crash", "hang", "kill-launcher", "drain"}
CUT_ALL = {"kill-balancer", "stop-balancer", "kill-launcher", "drain"}
"""These may end the connection of any client. A frozen balancer misses its heartbeats."""
CUT_PROXIED = {"reset", "cut", "cut-unnoticed", "blackhole"}


class Faults:
    """Tells which faults may have hit an operation.

    A fault is over for a client once a call that it sent after the fault's end has been answered.
    """

    def __init__(self, history: History) -> None:
        self._faults = history.faults
        answered: dict[str, list[tuple[float, float]]] = defaultdict(list)
        for operation, outcome in history.endings():
            if outcome.status == 200:
                answered[operation.client].append((outcome.at, operation.invoked_at))
        self._answered_at = {name: sorted(at for at, _ in it) for name, it in answered.items()}
        self._last_sent_at = {
            name: [*accumulate((sent_at for _, sent_at in sorted(it)), max)]
            for name, it in answered.items()
        }
        takers = [fault.began_at for fault in self._faults if fault.kind in TAKE_WORKERS_AWAY]
        self.first_worker_taken_at = min(takers, default=math.inf)

    def during(self, operation: Operation, outcome: Outcome) -> list[Fault]:
        """Return those that began before the outcome, and were not over when it was sent."""
        answers = bisect_right(self._answered_at.get(operation.client, ()), operation.invoked_at)
        over_at = self._last_sent_at[operation.client][answers - 1] if answers else -math.inf
        return [f for f in self._faults if f.began_at <= outcome.at and f.ended_at >= over_at]

    def count(self, kinds: set[str], operation: Operation, outcome: Outcome) -> int:
        return sum(fault.kind in kinds for fault in self.during(operation, outcome))

    def cuts(self, operation: Operation, outcome: Outcome) -> int:
        """Return how many connections it may have lost, and so have been sent again."""
        kinds = CUT_ALL | CUT_PROXIED if operation.via_proxy else CUT_ALL
        return self.count(kinds, operation, outcome)


def is_allowed(operation: Operation, outcome: Outcome, faults: Faults) -> bool:
    """Return True if the operation may have ended so."""
    label = outcome.label
    if label in EXPECTED[operation.kind]:
        return not _is_given_up_early(operation, outcome) or bool(faults.cuts(operation, outcome))
    if label in (LATE, UNREACHABLE):
        return _has_run_out_of_time(operation, outcome)
    if label == QUEUE_FULL:  # P11: it gives way if it cannot finish
        return not operation.is_patient
    if label in (LOST, DISCONNECTED):
        return _has_lost_its_connection(operation, outcome, faults.cuts(operation, outcome))
    if label == POISONED:
        return len(_lost_attempts(outcome, faults)) >= STRIKES_MAX
    if label == EXHAUSTED and _has_no_attempt_left(operation, outcome, faults):
        return True
    return label in (EXHAUSTED, DRAINING) and bool(faults.count({"drain"}, operation, outcome))


def _has_run_out_of_time(operation: Operation, outcome: Outcome) -> bool:
    return not operation.is_patient and outcome.at >= operation.deadline - EARLY_MARGIN_S


def _has_lost_its_connection(operation: Operation, outcome: Outcome, cuts: int) -> bool:
    """Our own clients send a call again, unless it is marked ``once`` or its time is over."""
    is_sent_once = operation.once or operation.shell in ("req", "dealer")
    return cuts >= (1 if is_sent_once or _has_run_out_of_time(operation, outcome) else LOSSES_MAX)


def _lost_attempts(outcome: Outcome, faults: Faults) -> list[int]:
    """Return the numbers of the attempts that died or timed out, and had a cause for it.

    The cause is a fault that took a worker, or a machine so slow that the attempt used all its
    time. Clients cannot see when the last worker that a fault has hit is gone, so any earlier fault
    counts.
    """
    has_fault = faults.first_worker_taken_at <= outcome.at
    attempts = enumerate(zip(outcome.tried, outcome.tried_ms, strict=True), 1)
    return [
        number
        for number, ((_, why), ms) in attempts
        if why in STRIKES and (has_fault or ms / 1000 >= TRY_TIMEOUT_S - EARLY_MARGIN_S)
    ]


def _has_no_attempt_left(operation: Operation, outcome: Outcome, faults: Faults) -> bool:
    """A request with ``once`` ends with its first lost attempt. Any other must have lost one, too,
    and have been to each worker that could answer it."""
    lost = _lost_attempts(outcome, faults)
    if operation.once:
        return lost == [len(outcome.tried)]
    able = {f"work-{number + 1}" for number in range(WORKERS)}
    if operation.kind == "garbage":
        able = {f"by-hand-{1 + BY_HAND.index('answer')}"}
    return bool(lost) and able <= {worker for worker, _ in outcome.tried}


def _is_given_up_early(operation: Operation, outcome: Outcome) -> bool:
    """Whether somebody was left to ask: whatever may be run again goes to a second worker."""
    is_exhausted = outcome.label == EXHAUSTED and not operation.once
    return is_exhausted and len({worker for worker, _ in outcome.tried}) < 2
