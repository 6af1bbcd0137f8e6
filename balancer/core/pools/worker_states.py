"""The states of a worker, and the one table of transitions between them.

Rule 1: every change of a worker's state is a row of WORKER_TRANSITIONS; a missing row is our bug.
Rule 2: a worker in rotation holds at most one attempt, and is idle exactly when it holds none.

States and signals are strings, because Python computes the hash of a plain Enum at each look-up.
"""

from enum import StrEnum


class State(StrEnum):
    DOWN = "down"
    CONNECTING = "connecting"
    IDLE = "idle"
    BUSY = "busy"
    OVERDUE = "overdue"
    EJECTED = "ejected"
    LAST_RESORT = "last resort"
    """Busy, although it was ejected. No other request waits for it."""
    DRAINING = "draining"


class Signal(StrEnum):
    CONNECTED = "connected"
    READY = "ready"
    FORWARDED = "forwarded"
    REPLIED = "replied"
    YIELDED = "yielded"
    TIMED_OUT = "timed out"
    EJECTED = "ejected"
    READMITTED = "readmitted"
    RETIRED = "retired"
    LOST = "lost"


WORKER_TRANSITIONS: dict[tuple[State, Signal], State] = {
    (State.DOWN, Signal.CONNECTED): State.CONNECTING,
    (State.CONNECTING, Signal.READY): State.IDLE,
    (State.IDLE, Signal.FORWARDED): State.BUSY,
    (State.BUSY, Signal.REPLIED): State.IDLE,
    (State.BUSY, Signal.YIELDED): State.BUSY,  # a chunk of a stream, which stays open
    (State.OVERDUE, Signal.YIELDED): State.BUSY,
    (State.LAST_RESORT, Signal.YIELDED): State.BUSY,
    (State.DRAINING, Signal.YIELDED): State.DRAINING,
    (State.BUSY, Signal.TIMED_OUT): State.OVERDUE,
    (State.OVERDUE, Signal.REPLIED): State.IDLE,
    (State.IDLE, Signal.EJECTED): State.EJECTED,
    (State.EJECTED, Signal.READMITTED): State.IDLE,
    (State.EJECTED, Signal.FORWARDED): State.LAST_RESORT,
    (State.LAST_RESORT, Signal.REPLIED): State.IDLE,
    (State.LAST_RESORT, Signal.TIMED_OUT): State.OVERDUE,
    (State.LAST_RESORT, Signal.RETIRED): State.DRAINING,
    (State.LAST_RESORT, Signal.LOST): State.DOWN,
    (State.CONNECTING, Signal.RETIRED): State.DOWN,
    (State.IDLE, Signal.RETIRED): State.DOWN,
    (State.EJECTED, Signal.RETIRED): State.DOWN,
    (State.BUSY, Signal.RETIRED): State.DRAINING,
    (State.OVERDUE, Signal.RETIRED): State.DRAINING,
    (State.DRAINING, Signal.TIMED_OUT): State.DRAINING,
    (State.DRAINING, Signal.REPLIED): State.DOWN,
    (State.CONNECTING, Signal.LOST): State.DOWN,
    (State.IDLE, Signal.LOST): State.DOWN,
    (State.BUSY, Signal.LOST): State.DOWN,
    (State.OVERDUE, Signal.LOST): State.DOWN,
    (State.EJECTED, Signal.LOST): State.DOWN,
    (State.DRAINING, Signal.LOST): State.DOWN,
}
