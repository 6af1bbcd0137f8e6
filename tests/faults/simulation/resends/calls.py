"""The calls and runs of a world with resent calls, and the situations that such a world counts."""

from dataclasses import dataclass, field
from enum import StrEnum

from balancer.protocol.vocabulary import RequestId, WorkerId

LIMIT_S = 4.0
"""The ``try_timeout`` of these worlds. A healthy job takes less."""


class Kind(StrEnum):
    """How a client has made a call."""

    PLAIN = "resent plain call"
    ITEM = "resent item"
    ONCE = "resent call with once"
    STREAM = "resent stream"


class Finds(StrEnum):
    """What a resent call finds when it reaches the balancer."""

    NO_RUN = "resent call finds no run"
    WORKER = "resent call finds its run in a plain worker"
    BATCH = "resent call finds its run in a batch"
    LANE = "resent call finds its run in a lane"
    REPLACED = "resent call finds its run in a replaced worker"
    KILLED = "resent call finds its run being killed"
    CANCELLED = "resent call finds its run being cancelled"
    STREAM = "resent call finds its first chunk lost"
    APP = "resent call finds its run in a web application"
    INHERITED = "resent call finds an inherited run"
    INHERITED_TWICE = "resent call finds a run that was inherited twice"
    OPEN_COPY = "resent call finds an earlier copy open"
    LATER_COPY = "copy of a call arrives after a later one"
    RESENT_BEFORE = "resent call was resent before"


@dataclass(eq=False)
class Call:
    """A call as its client and its handler know it."""

    id: bytes
    kind: Kind
    timeout_s: float | None
    jobs: list[Job]
    """What its runs do, in order. The last job is for all further runs, too."""
    runs: int = 0
    run: Run | None = field(default=None, repr=False)
    """The run that goes on now."""
    run_ended_at: float = 0.0
    sends: int = 0
    chunks: int = 0
    """How many chunks the client has got."""
    request: RequestId | None = None
    """The request whose reply the client waits for."""
    is_over: bool = False
    is_cancelled: bool = False

    def result(self, chunk: int = 0) -> bytes:
        return b"%s:%d" % (self.id, chunk)


@dataclass(frozen=True)
class Job:
    """What a handler does with a call. It hangs if it takes longer than ``LIMIT_S``."""

    takes_s: float
    crashes: bool = False


@dataclass(eq=False)
class Run:
    """The work of a process or lane on one call, or on a batch. A stream runs until its generator
    has ended."""

    worker: WorkerId
    requests: list[RequestId]
    calls: list[Call]
    limit_at: float
    restarts: int = 0
    """How many balancers it has outlived."""
    chunks: int = 0
    is_paused: bool = False
    """True while its stream waits to be asked for more."""
    doom: Finds | None = None
    """KILLED or CANCELLED, once the balancer has ordered that."""
    is_given_up: bool = False
    """True if a web application has given it up, because its client has left."""

    @property
    def can_answer(self) -> bool:
        """Return True if the balancer can still get its whole result."""
        return not (self.restarts or self.chunks or self.doom)
