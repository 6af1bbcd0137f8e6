"""Play one request on the real core, while each of up to three workers fails in its own way."""

from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from itertools import product
from typing import NamedTuple

from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import Outcome, WorkerId, WorkerReply
from balancer.router.core.actions import Forward, Kill, Refuse
from balancer.router.core.events import Event, ReplyArrived, SlotRemoved, WorkerLost
from tests.support.core.story import START, Story, comes_up, empty, nothing, request
from tests.support.core.traffic import default_limits

BEHAVIOURS = {
    "empty": "declines",
    "none": "returns None",
    "late": "returns None after 12 s",
    "garbled": "sends an invalid reply",
    "hang": "never replies",
    "died": "dies, and is not replaced",
    "reload": "dies, and its replacement loads until after the deadline",
    "crash": "dies, and each of its replacements dies, too",
    "queued": "is busy with another request until after the deadline",
}
DEFAULTS = asdict(default_limits())
MODES = {
    "the defaults": (DEFAULTS, {}),
    "a short try_timeout": ({"try_timeout_s": 3.0}, {}),
    "a long try_timeout": ({"try_timeout_s": 20.0}, {}),
    "a short call": (DEFAULTS, {"timeout_s": 6.0}),
    "a long call": (DEFAULTS, {"timeout_s": 200.0}),
    "once": (DEFAULTS, {"once": True}),
    "once with a short try_timeout": ({"try_timeout_s": 3.0}, {"once": True}),
}
"""The limits of the cluster and the options of the request."""
REPLY_S = 0.05
LATE_S = 12.0
RESTART_S = 1.0


class Sequence(NamedTuple):
    """The behaviours of the workers a, b and c. They share one pool, or each has its own."""

    mode: str
    behaviours: tuple[str, ...]
    is_one_pool: bool

    @property
    def workers(self) -> dict[str, str]:
        return dict(zip("abc", self.behaviours, strict=False))


def sequences(mode: str, workers: int) -> Iterator[Sequence]:
    for behaviours in product(BEHAVIOURS, repeat=workers):
        # A cluster replaces either all of its dead workers, or none.
        if "died" in behaviours and not {"crash", "reload"}.isdisjoint(behaviours):
            continue
        yield Sequence(mode, behaviours, is_one_pool=False)
        if workers > 1 and "queued" not in behaviours:
            yield Sequence(mode, behaviours, is_one_pool=True)


@dataclass
class Ending:
    """The refusal that the request has got, and what the workers have seen of the request."""

    refusal: Refuse | None = None
    asked: set[str] = field(default_factory=set)
    replied: set[str] = field(default_factory=set)
    dead: set[str] = field(default_factory=set)


def play(sequence: Sequence) -> Ending:
    story = _start(sequence)
    ending = Ending()
    due: list[tuple[float, Event]] = []
    story.at(START, request(1, **MODES[sequence.mode][1]))
    while True:
        for action in story.actions:
            if isinstance(action, Refuse) and action.request == 1:
                ending.refusal = action
                return ending
            if isinstance(action, Forward) and action.request == 1:
                ending.asked.add(action.worker.slot)
                reactions = _reactions(action.worker, sequence.workers[action.worker.slot])
                due += [(story.now + delay_s, event) for delay_s, event in reactions]
            elif isinstance(action, Kill):
                due = [one for one in due if getattr(one[1], "worker", None) != action.worker]
                if "died" not in sequence.behaviours:
                    due += [(story.now + RESTART_S, one) for one in _replacement(action.worker)]
        now = max(story.now, min([at for at, _ in due] + [story.core.next_deadline()]))
        events = [event for at, event in due if at <= now]
        due = [one for one in due if one[0] > now]
        ending.replied |= {one.worker.slot for one in events if isinstance(one, ReplyArrived)}
        ending.dead |= {one.worker.slot for one in events if isinstance(one, WorkerLost)}
        story.at(now, *events)


def _start(sequence: Sequence) -> Story:
    """Return a core with the sequence's workers, in which the ``queued`` ones are busy."""
    workers = sequence.workers
    pools = {"P": " ".join(workers)} if sequence.is_one_pool else {s.upper(): s for s in workers}
    busy = [slot.upper() for slot, behaviour in workers.items() if behaviour == "queued"]
    settings = {
        pool: PoolSettings(
            restarts="died" not in sequence.behaviours,
            routes=("", pool),
            own_limits=(("try_timeout_s", 250.0),) if pool in busy else (),
        )
        for pool in pools
    }
    story = Story(pools=pools, settings=settings, **MODES[sequence.mode][0])
    for number, pool in enumerate(busy, start=2):
        story.at(START, request(number, "other", route=pool, timeout_s=290.0))
    return story


def _reactions(worker: WorkerId, behaviour: str) -> list[tuple[float, Event]]:
    """Return what follows when this worker gets the request, each event with its delay."""
    death = (REPLY_S, WorkerLost(worker))
    invalid = ReplyArrived(worker, WorkerReply(Outcome.GARBLED, error="no msgpack"))
    name = f"{worker.slot}#{worker.incarnation}"
    return {
        "empty": [(REPLY_S, empty(name))],
        "none": [(REPLY_S, nothing(name))],
        "late": [(LATE_S, nothing(name))],
        "garbled": [(REPLY_S, invalid)],
        "hang": [],
        "died": [death, (REPLY_S + 0.01, SlotRemoved(worker.slot))],
        "reload": [death],
        "crash": [death, *[(RESTART_S, event) for event in _replacement(worker)]],
    }[behaviour]


def _replacement(worker: WorkerId) -> tuple[Event, ...]:
    return comes_up(f"{worker.slot}#{worker.incarnation + 1}")
