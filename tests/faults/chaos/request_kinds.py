"""What clients ask for: payloads for the handler, and how each is to be sent.

A good request that may run again is *patient*: its deadline lies far beyond its round of faults. It
can miss that deadline only if the cluster has forgotten it. The others have a short deadline.
"""

import random
import signal
from dataclasses import dataclass, field
from typing import Any

from tests.faults.chaos.configuration import PATIENT_S

SHORT_TIMEOUT_S = 10.0
"""For a request that harms workers, one with ``once``, and one that every worker declines."""
WORK_MAX_S = 0.008
LASTING_S = (1.0, 2.0)
ALL_POOL = 1_000


@dataclass(frozen=True, slots=True)
class Request:
    """One request that is still to be sent."""

    kind: str
    do: str = "echo"
    sleep_s: float = 0.0
    once: bool = False
    hurried_s: float | None = None
    more: dict[str, Any] = field(default_factory=dict)
    try_timeout_s: float | None = None

    @property
    def is_patient(self) -> bool:
        return not self.once and self.kind not in ("hurried", "crash", "hang", "nobody")

    @property
    def timeout_s(self) -> float:
        return PATIENT_S if self.is_patient else self.hurried_s or SHORT_TIMEOUT_S

    def payload(self, op: str) -> dict[str, Any]:
        return {"op": op, "do": self.do, "sleep_s": self.sleep_s, **self.more}


def ordinary(dice: random.Random) -> Request:
    """What clients send all the time: small good requests, some to be run once, few in a hurry."""
    sleep_s = dice.uniform(0.001, WORK_MAX_S)
    throw = dice.random()
    if throw < 0.02:
        # It may be late, and then it must be told so in time.
        return Request(
            "hurried", sleep_s=dice.uniform(0.02, 0.3), hurried_s=dice.choice((0.1, 0.2, 0.3))
        )
    return Request("echo", sleep_s=sleep_s, once=throw < 0.14)


def waiting(dice: random.Random) -> Request:
    """A good request that keeps its lane for a while, and needs no processor."""
    return Request("echo", sleep_s=dice.uniform(0.1, 0.3), once=dice.random() < 0.12)


def crash(dice: random.Random) -> Request:
    number = int(dice.choice((signal.SIGKILL, signal.SIGSEGV, signal.SIGABRT)))
    return Request("crash", "crash", 0.005, dice.random() < 0.3, more={"signal": number})


def hang(dice: random.Random) -> Request:
    return Request("hang", "hang", once=dice.random() < 0.3, more={"spins": dice.random() < 0.5})


def endless_wait(dice: random.Random) -> Request:
    """A hang that blocks neither the event loop nor another thread."""
    return Request("hang", sleep_s=1_000_000, once=dice.random() < 0.3)


def leak(_: random.Random) -> Request:
    return Request("leak", "leak")


def empty(dice: random.Random) -> Request:
    """Declined by some workers, or by all."""
    declines = dice.choice((1, 2, 3, ALL_POOL))
    kind = "nobody" if declines == ALL_POOL else "empty"
    return Request(kind, "decline", once=dice.random() < 0.3, more={"declines": declines})


def garbage(_: random.Random) -> Request:
    """Declined by the pool that knows nothing of it, for the one written by hand to answer."""
    return Request("garbage", "decline", more={"declines": ALL_POOL, "garbage": True})


def large(_: random.Random) -> Request:
    return Request("large", "large")


def slow(dice: random.Random) -> Request:
    return Request("slow", sleep_s=dice.uniform(0.2, 0.8))


def lasting(dice: random.Random) -> Request:
    """A good request whose run outlasts a reconnection, or the restart of the balancer."""
    return Request("slow", sleep_s=dice.uniform(*LASTING_S), try_timeout_s=2 * max(LASTING_S))


def raising(_: random.Random) -> Request:
    return Request("raise", "raise")


def chatter(_: random.Random) -> Request:
    return Request("chatter", "chatter")
