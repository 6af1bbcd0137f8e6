"""The phases of a request, and the one table of transitions between them.

Every change of a request's phase is a row of TRANSITIONS. A missing row is a bug of this project.
"""

from enum import StrEnum


class Phase(StrEnum):
    QUEUED = "queued"
    TRYING = "trying"
    ANSWERED = "answered"
    REFUSED = "refused"
    DROPPED = "dropped"


class Signal(StrEnum):
    FORWARDED = "forwarded"
    TRY_FAILED = "try failed"
    ANSWERED = "answered"
    REFUSED = "refused"
    CLIENT_GONE = "client gone"


TRANSITIONS: dict[tuple[Phase, Signal], Phase] = {
    (Phase.QUEUED, Signal.FORWARDED): Phase.TRYING,
    (Phase.QUEUED, Signal.ANSWERED): Phase.ANSWERED,  # by the late reply of an earlier attempt
    (Phase.QUEUED, Signal.REFUSED): Phase.REFUSED,
    (Phase.QUEUED, Signal.CLIENT_GONE): Phase.DROPPED,
    (Phase.TRYING, Signal.FORWARDED): Phase.TRYING,  # to a second worker, too
    (Phase.TRYING, Signal.TRY_FAILED): Phase.QUEUED,
    (Phase.TRYING, Signal.ANSWERED): Phase.ANSWERED,
    (Phase.TRYING, Signal.REFUSED): Phase.REFUSED,
    (Phase.TRYING, Signal.CLIENT_GONE): Phase.DROPPED,
}
