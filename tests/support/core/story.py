"""Send events at chosen times to the real core, and read its actions as short sentences."""

from collections.abc import Mapping
from typing import Any

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import NO_SETTINGS, PoolSettings
from balancer.protocol.vocabulary import (
    STATUS,
    Batching,
    ClientId,
    Exit,
    FailedAttempt,
    Outcome,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.router.core.actions import (
    Action,
    Answer,
    AskIdle,
    AttemptFailed,
    Cancel,
    CloseStream,
    Continue,
    Ejected,
    Forget,
    Forward,
    ForwardBatch,
    Hedge,
    Kill,
    Readmitted,
    Refuse,
    Released,
    Replace,
    ReplyDropped,
    StartWorker,
    StopWorker,
    WorkerFailing,
)
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import (
    BatchReplied,
    ClientGone,
    Event,
    ReplyArrived,
    RequestArrived,
    SlotAdded,
    WorkerConnected,
    WorkerLost,
    WorkerReady,
)

START = 1000.0
POOL = "echo"
LIMITS = {"deadline_s": 30.0, "try_timeout_s": 10.0}
"""The limits of a story, unless it has others. They are short, and count as chosen by the user."""


class Story:
    """A core with workers that are up since START, and the way to send it events.

    ``Story("a", "-b")`` has one pool where ``b`` is a slot that nobody fills yet;
    ``Story(pools={"x": "a b", "y": "c"})`` has several. A killed process ends at once, or with
    ``ends_killed=False`` only by the event ``dies``. With ``replaces_killed=True``, the next
    process of its slot is then ready at once. With ``is_ours=False``, no worker can be killed.
    Further keywords are those of Limits.
    """

    def __init__(
        self,
        *workers: str,
        pools: Mapping[str, str] | None = None,
        batching: Batching = Batching.NONE,
        lanes: int = 1,
        settings: Mapping[str, PoolSettings] = NO_SETTINGS,
        ends_killed: bool = True,
        replaces_killed: bool = False,
        is_ours: bool = True,
        **limits: Any,
    ) -> None:
        pools = pools or {POOL: " ".join(workers)}
        self.core = Dispatcher(Limits(**LIMITS | limits), pools, settings)
        self._ends_killed = ends_killed
        self._replaces_killed = replaces_killed
        self._batching, self._lanes = batching, lanes
        self.actions: list[Action] = []
        """All actions of the latest call of ``at``, as objects."""
        self.now = START
        for pool, slots in pools.items():
            for slot in slots.split():
                self.at(START, SlotAdded(slot.lstrip("-"), pool, is_ours=is_ours))
                if not slot.startswith("-"):
                    self.at(START, connects(slot), ready(slot, batching, lanes))

    def know(self, service_s: float) -> None:
        """Make every pool believe that its recent requests took ``service_s`` each."""
        for pool in self.core.pools:
            for _ in range(600):
                pool.service.record(service_s, 1)

    def at(self, now: float, *events: Event) -> list[str]:
        """Fire the timers up to ``now``, and send the events. Return the core's actions as
        sentences, except for AttemptFailed."""
        self.actions = []
        self.now = now
        while (due := self.core.next_deadline()) is not None and due < now:
            self._record(self.core.expire(due), due)
        for event in events:
            self._record(self.core.step(event, now), now)
        self._record(self.core.expire(now), now)
        return [say(action) for action in self.actions if not isinstance(action, AttemptFailed)]

    def _record(self, actions: list[Action], now: float) -> None:
        self.actions += actions
        for action in actions:
            if isinstance(action, Kill) and self._ends_killed:
                self._record(self.core.step(WorkerLost(action.worker), now), now)
                if self._replaces_killed:
                    name = f"{action.worker.slot}#{action.worker.incarnation + 1}"
                    for event in connects(name), ready(name, self._batching, self._lanes):
                        self._record(self.core.step(event, now), now)

    def failed_attempts(self) -> list[AttemptFailed]:
        """Return the AttemptFailed actions of the latest call of ``at``."""
        return [action for action in self.actions if isinstance(action, AttemptFailed)]

    def refusal(self) -> Refuse:
        """Return the only refusal of the latest call of ``at``."""
        (refusal,) = (action for action in self.actions if isinstance(action, Refuse))
        return refusal

    def answer(self) -> Answer:
        """Return the only answer of the latest call of ``at``."""
        (answer,) = (action for action in self.actions if isinstance(action, Answer))
        return answer


def say(action: Action) -> str:
    """Return an action as a sentence. A worker's incarnation is left out if it is 1."""
    match action:
        case Forward(worker, request, attempt):
            return f"{request} -> {_name(worker)} (attempt {attempt})"
        case ForwardBatch(worker, forwards):
            names = ", ".join(str(one.request) for one in forwards)
            return f"{names} -> {_name(worker)} together"
        case Hedge(Forward(worker, request, attempt), slow_worker):
            beside = f"{_name(worker)} beside {_name(slow_worker)}"
            return f"{request} -> {beside} (attempt {attempt})"
        case Continue(Forward(worker, request)):
            return f"{request} -> {_name(worker)} for its next chunk"
        case CloseStream(worker):
            return f"end the stream of {_name(worker)}"
        case Answer(request, worker, reply, attempts, tried):
            return f"{request} <- {reply.status} from {_name(worker)}{_after(attempts, tried)}"
        case Refuse(request, reason, attempts, tried, may_have_run):
            end = "; may have run" if may_have_run else ""
            return f"{request} <- {STATUS[reason]} {reason}{_after(attempts, tried)}{end}"
        case Forget(request):
            return f"{request} forgotten"
        case Kill(worker, requests, is_unneeded):
            names = ", ".join(str(request) for request in requests)
            killed = f"kill {_name(worker)}" + (f" for {names}" if names else "")
            return killed + " without need" * is_unneeded
        case Cancel(worker, (request,)):
            return f"cancel {request} in {_name(worker)}"
        case Replace(worker):
            return f"replace {_name(worker)}"
        case WorkerFailing(worker, errors):
            return f"{_name(worker)} failing after {errors} errors"
        case Released(worker):
            return f"{_name(worker)} released"
        case StartWorker(slot):
            return f"start {slot}"
        case AskIdle(worker):
            return f"ask {_name(worker)} whether it can stop"
        case StopWorker(worker):
            return f"stop {_name(worker)}"
        case Ejected(worker, duration_s):
            return f"{_name(worker)} ejected for {duration_s:g} s"
        case Readmitted(worker):
            return f"{_name(worker)} readmitted"
        case ReplyDropped(worker, request):
            return f"reply of {_name(worker)} to {request} dropped"
        case AttemptFailed(worker, request, _, why):
            return f"{request} failed at {_name(worker)}: {why}"


def forwarded_to(sentences: list[str]) -> str:
    """Return the worker to which these sentences forward their only request."""
    [sentence] = (one for one in sentences if " -> " in one)
    return sentence.split()[2]


def _name(worker: WorkerId) -> str:
    return worker.slot if worker.incarnation == 1 else f"{worker.slot}#{worker.incarnation}"


def _after(attempts: int, tried: tuple[FailedAttempt, ...]) -> str:
    if not tried:
        return ""
    count = f"{attempts} attempt" + "s" * (attempts != 1)
    return f" after {count}; " + ", ".join(f"{t.worker} {t.why}" for t in tried)


# --- events; a worker is "a", or "a#2" for the second process in the slot a --------------------


def request(number: int, client: str = "client", **wishes: Any) -> RequestArrived:
    return RequestArrived(RequestId(number), ClientId(client.encode()), **wishes)


def leaves(client: str = "client") -> ClientGone:
    return ClientGone(ClientId(client.encode()))


def answer(
    worker: str, status: int = 200, value: bytes = b"\x01", took_s: float | None = None
) -> ReplyArrived:
    return ReplyArrived(worker_id(worker), WorkerReply(Outcome.ANSWER, status, value), took_s)


def empty(worker: str) -> ReplyArrived:
    return ReplyArrived(worker_id(worker), WorkerReply(Outcome.EMPTY))


def nothing(worker: str) -> ReplyArrived:
    """Return the reply of a handler that returned None, although it has values for other
    requests."""
    return ReplyArrived(worker_id(worker), WorkerReply(Outcome.NOTHING))


def done(worker: str) -> ReplyArrived:
    """Return the reply of a handler that has done its work, and never returns a value."""
    return ReplyArrived(worker_id(worker), WorkerReply(Outcome.DONE))


def garbled(worker: str) -> ReplyArrived:
    return ReplyArrived(worker_id(worker), WorkerReply(Outcome.GARBLED))


def expired(worker: str) -> ReplyArrived:
    return ReplyArrived(worker_id(worker), WorkerReply(Outcome.EXPIRED))


def dies(worker: str) -> WorkerLost:
    """Return a death whose cause is not known, which counts as a kill from outside."""
    return WorkerLost(worker_id(worker))


def crashes(worker: str, how: str = "killed by SIGSEGV") -> WorkerLost:
    return WorkerLost(worker_id(worker), is_crash=True, exit=Exit(how, "in parse (jobs.py:4)"))


def undelivered(worker: str) -> WorkerLost:
    return WorkerLost(worker_id(worker), undelivered=True)


def connects(worker: str, *, beside_older: bool = False) -> WorkerConnected:
    return WorkerConnected(worker_id(worker), beside_older)


def ready(worker: str, batching: Batching = Batching.NONE, lanes: int = 1) -> WorkerReady:
    return WorkerReady(worker_id(worker), batching, lanes=lanes)


def replies(worker: str, *outcomes: Outcome) -> BatchReplied:
    return BatchReplied(worker_id(worker), tuple([WorkerReply(outcome) for outcome in outcomes]))


def comes_up(worker: str) -> tuple[WorkerConnected, WorkerReady]:
    return connects(worker), ready(worker)


def worker_id(name: str) -> WorkerId:
    slot, _, incarnation = name.partition("#")
    return WorkerId(slot, int(incarnation or 1))
