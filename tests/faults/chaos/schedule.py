"""When to break what: rounds of faults that follow from a seed alone. Pure."""

import math
import random
from collections.abc import Iterable
from dataclasses import dataclass

from tests.faults.chaos.allowed_failures import CUT_ALL
from tests.faults.chaos.configuration import ROUND_S

RATES_PER_S = {
    "kill": 0.45,
    "stop": 0.12,
    "kill-balancer": 0.09,
    "stop-balancer": 0.09,
    "kill-template": 0.07,
    "stop-template": 0.07,
    "kill-loading": 0.07,
    "kill-forking": 0.08,
    "kill-launcher": 0.075,
    "drain": 0.075,
    "reload": 0.08,
    "crash": 0.12,
    "hang": 0.08,
    "endless-wait": 0.08,
    "leak": 0.35,
    "empty": 0.9,
    "garbage": 0.5,
    "large": 0.2,
    "slow": 0.4,
    "raise": 0.4,
    "chatter": 0.1,
    "descriptors": 0.095,
    "deaf": 0.08,
    "latency": 0.15,
    "slices": 0.15,
    "reset": 0.3,
    "cut": 0.1,
    "cut-unnoticed": 0.15,
    "blackhole": 0.12,
    "kill-client": 0.12,
}
"""The kinds of faults. What costs the start of processes is rare: each start takes 0.1 s of CPU."""


@dataclass(frozen=True, slots=True)
class Due:
    """A fault that is to happen ``at_s`` after the start of its round."""

    at_s: float
    kind: str
    seed: int
    """For what else there is to choose."""


@dataclass(frozen=True, slots=True)
class Round:
    """Faults that begin within ``seconds``, in order of time."""

    seconds: float
    faults: list[Due]


def plan(
    seconds: float, seed: int, kinds: Iterable[str] | None = None, pace: float = 1.0
) -> list[Round]:
    """Return the rounds of a run. Each kind of fault comes at least once, and ``pace`` times as
    often as usual.

    The second of every three rounds leaves the balancer alone. A client that loses its connection
    sends its calls again, which would hide a call that the balancer has forgotten.
    """
    dice = random.Random(seed)
    count = math.ceil(seconds / ROUND_S)
    rounds = [Round(seconds / count, []) for _ in range(count)]
    with_cuts = [one for number, one in enumerate(rounds) if number % 3 != 1]
    for kind in sorted(kinds or RATES_PER_S):
        for _ in range(max(1, round(RATES_PER_S[kind] * pace * seconds))):
            chosen = dice.choice(with_cuts if kind in CUT_ALL else rounds)
            due = Due(dice.uniform(0, chosen.seconds), kind, dice.randrange(1 << 32))
            chosen.faults.append(due)
    for one in rounds:
        one.faults.sort(key=lambda due: due.at_s)
    return rounds
