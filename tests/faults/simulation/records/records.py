"""The checkers' own records of requests, tries and workers; none of them is the core's."""

from collections import Counter
from dataclasses import dataclass, field

from balancer.core.default_limits import Limits
from balancer.core.events import Batching, FailedAttempt, RequestArrived, RequestId, WorkerId

TINY_S = 1e-6
"""What two ways to add up the same durations may differ by."""
NEVER = float("inf")
PROBATION_FROM = 3
"""After so many errors of its handler in a row, a worker is on probation."""
_UNSEEN_GRACE_S = 1.0


def grace_s(limits: Limits) -> float:
    """How long a worker that is down is waited for, if nothing says that it comes back."""
    return _UNSEEN_GRACE_S if limits.revive_grace_s is None else limits.revive_grace_s


class Violation(AssertionError):
    """A promise was broken; the first argument says which."""

    def __init__(self, promise: str, how: str) -> None:
        super().__init__(f"{promise}: {how}")
        self.promise = promise


class State:
    """What the balancer can know of a worker.

    This and ``Prospect`` are no enums, because Python 3.11 reads those four times as slowly.
    """

    CONNECTING = "connecting"
    IDLE = "idle"
    BUSY = "busy"
    LAST_RESORT = "busy, although it was ejected"
    OVERDUE = "overdue"
    EJECTED = "ejected"
    DRAINING = "draining"
    ASKED = "asked whether it can stop"


class Availability:
    """The best that a waiting request can hope for."""

    IDLE = "somebody untried is idle"
    BUSY = "somebody untried is busy"
    EJECTED = "somebody untried is ejected, and nobody else would do"
    OVERDUE = "a worker that is overdue with it may still answer, and no other is to be asked"
    ALIVE = "somebody untried is overdue or about to be ready"
    STARTING = "our launcher starts somebody untried, who is waited for without a grace"
    DOWN = "somebody untried may come back"
    NOBODY = "nobody is left to ask"


AT_ONCE = (Availability.IDLE, Availability.EJECTED)
"""What leaves no reason to wait."""


@dataclass(slots=True, eq=False)
class Attempt:
    """One worker's try of a request, or of several in one batch: from its Forward to the reply or
    the death, whatever becomes of the requests."""

    requests: tuple[RequestId, ...]
    worker: WorkerId
    pool: str
    started_at: float
    times_out_at: float
    """With several requests: when the last of them has run out of time."""
    timed_request: "OpenRequest"
    """Its request, or that of a batch with the last deadline."""
    limits: Limits
    is_full: bool
    """It has all the time that a try can have: its timeout is the worker's fault."""
    is_over: bool = False
    """Its time has passed, and the balancer has seen it."""
    over_since: float = NEVER
    """When the balancer has seen that."""
    may_run_over: bool = False
    """The worker may finish when its time has passed, as long as a client waits for it."""
    is_kept: bool = False
    """The worker keeps its slot for as long as a whole request may take."""
    kill_at: float = 0.0
    """The latest date that its replacement or its kill has had."""
    look_at: float = 0.0
    """When another process is asked for in the worker's slot, if it may run over."""
    host: str = ""
    is_replaced: bool = False
    """Another process was asked for."""

    @property
    def is_batch(self) -> bool:
        return len(self.requests) > 1


@dataclass(slots=True)
class Worker:
    """An incarnation that the balancer believes to be alive."""

    id: WorkerId
    pool: str
    is_ours: bool
    """Whether it can be killed."""
    ready_until: float
    """When the wait for its first sign of life is over."""
    state: str = State.CONNECTING
    batching: Batching = Batching.NONE
    """As it said when it was ready."""
    attempt: Attempt | None = None
    idle_order: int = 0
    mean_s: float = 0.0
    """Its moving average, by the rule of the policy that prefers the fastest."""
    bad_attempts: int = 0
    ejections: int = 0
    ejected_until: float = NEVER
    host: str = ""
    errors: int = 0
    """Attempts in a row that ended with errors of its handler."""


@dataclass(slots=True, eq=False)
class OpenRequest:
    """A request that has no outcome yet."""

    arrived: RequestArrived
    arrived_at: float
    deadline: float
    """What the request names itself, if that is not the usual one."""
    attempts: list[Attempt] = field(default_factory=list)
    failed: list[FailedAttempt] = field(default_factory=list)
    current_attempt: Attempt | None = None
    """The try it waits for; without one it waits for a worker."""
    hedge: Attempt | None = None
    """The second try at the same time, if the first was slow."""
    overdue: list[Attempt] = field(default_factory=list)
    """The tries whose time has passed and whose workers may still answer."""
    deaths: int = 0
    """Workers that died while they had nothing else."""
    runs_max: int = 2
    """Workers that may be busy with it at the same time."""
    done_by: WorkerId | None = None
    """The worker that has done its work and has no value: the answer is nil."""
    excluded_slots: frozenset[str] = frozenset()
    closed_pools: frozenset[str] = frozenset()
    """They do not serve its route. Only an overflow may bring it there."""
    declined_pools: frozenset[str] = frozenset()
    """None of their workers is to be asked again."""
    lost_hosts: frozenset[str] = frozenset()
    """Where workers were lost with it."""
    first_pool: str | None = None
    """The pool whose turn it was, if pools with weights take turns. It is asked before others."""
    strikes: int = 0
    """Workers that it has killed or hung alone: in company it need not have been the cause."""
    has_hung: bool = False
    """One of them was hung."""
    was_shared: bool = False
    """Its latest failed try was that of a batch, or was lost with its host."""
    has_cost: bool = False
    """The try after its latest failure is on the budget."""
    is_unsure: bool = False
    """It may or may not be allowed a second run: what is left of the budget cannot be told."""
    is_poison: bool = False
    """Its strikes were too many when it got the last one."""
    may_have_run: bool = False
    is_final: bool = False
    waits_since: int = 0
    """How many tries there had been of all requests when it was queued."""
    gives_way_until: float | None = None
    """Set while it waits as a suspect. Until then it gets only an idle worker."""
    leaves_last_idle_until: float = 0.0
    grace_ends_at: float | None = None
    """While nobody untried is alive: until when it waits for somebody to come back."""
    is_sticky: bool = False
    """It has a key, and has not waited long enough for the worker of that key."""
    sticky_until: float | None = None
    """While it waits for that worker: for how long, if there is a limit."""
    patience_ends_at: float | None = None
    """While it was never tried: until when it waits in the queue, if there is such a limit."""

    def attempt_at(self, worker: WorkerId) -> Attempt | None:
        """The one it waits for, if that is with this worker."""
        attempts = (self.current_attempt, self.hedge)
        return next((one for one in attempts if one is not None and one.worker == worker), None)

    @property
    def excluded_pools(self) -> frozenset[str]:
        closed = self.closed_pools
        return closed | self.declined_pools if closed else self.declined_pools

    def end_attempt(self, attempt: Attempt) -> None:
        """If there is another one, that goes on."""
        if self.current_attempt is attempt:
            self.current_attempt = self.hedge
        self.hedge = None

    @property
    def is_suspect(self) -> bool:
        return self.deaths > 1 or self.has_hung

    def limit_runs(self, strikes_max: int) -> None:
        """After each failure, because a reload may have lowered the limit since the last strike."""
        if self.strikes:
            self.runs_max = min(self.runs_max, max(1, strikes_max - self.strikes))

    @property
    def awaits_overdue(self) -> bool:
        """As many workers are busy with it as may be."""
        return bool(self.overdue) and (self.is_final or len(self.overdue) >= self.runs_max)

    @property
    def must_go_alone(self) -> bool:
        """It may run but once, or something went wrong with it that may be its own fault."""
        return self.arrived.once or self.arrived.exclusive or self.may_have_run


@dataclass(slots=True)
class RetryCounts:
    """First tries, and tries after a death or a timeout, by the second."""

    window_s: int
    first: Counter[int] = field(default_factory=Counter)
    again: Counter[int] = field(default_factory=Counter)
    unused: Counter[int] = field(default_factory=Counter)
    """Such tries that were granted, or not, before the request ended in the same step."""

    def within_window(self, counter: Counter[int], now: float) -> int:
        return sum(counter[int(now) - n] for n in range(self.window_s))
