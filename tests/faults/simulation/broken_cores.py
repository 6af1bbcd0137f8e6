"""Cores with one mistake each, and the promise that each mistake breaks.

They test the checks. Each is the real core with its events or actions altered. These are mistakes
that no planted bug of ``tests/faults/mutants`` repeats.
"""

from collections.abc import Callable
from dataclasses import replace

from balancer.protocol.vocabulary import Outcome
from balancer.router.core.actions import (
    Action,
    Answer,
    AttemptFailed,
    Forward,
    ForwardBatch,
    Kill,
    Refuse,
)
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import BatchReplied, Event, ReplyArrived, WorkerLost, WorkerReady


def deaf_to(*events: type[Event]) -> type[Dispatcher]:
    """Return a core that ignores these kinds of event."""

    class Deaf(Dispatcher):
        def step(self, event: Event, now: float) -> list[Action]:
            return [] if isinstance(event, events) else super().step(event, now)

    return Deaf


def distorted(distort: Callable[[Action], list[Action]]) -> type[Dispatcher]:
    """Return a core that replaces each of its actions by the list that ``distort`` returns."""

    class Distorted(Dispatcher):
        def step(self, event: Event, now: float) -> list[Action]:
            return [a for action in super().step(event, now) for a in distort(action)]

        def expire(self, now: float) -> list[Action]:
            return [a for action in super().expire(now) for a in distort(action)]

    return Distorted


class Sleepy(Dispatcher):
    def expire(self, now: float) -> list[Action]:
        return []


class NeverDone(Dispatcher):
    @property
    def drained(self) -> bool:
        return False


class FiresTimersLate(Dispatcher):
    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        soonest = self.next_deadline
        self.next_deadline = lambda: None if (date := soonest()) is None else date + 0.25


def without(kind: type[Action]) -> type[Dispatcher]:
    return distorted(lambda action: [] if isinstance(action, kind) else [action])


def twice(kind: type[Action]) -> type[Dispatcher]:
    return distorted(lambda action: [action] * (1 + isinstance(action, kind)))


def with_value(action: Action) -> list[Action]:
    if isinstance(action, Answer):
        return [replace(action, reply=replace(action.reply, value=b"somebody else's"))]
    return [action]


def hides_the_wait(action: Action) -> list[Action]:
    return [replace(action, is_ending=False)] if isinstance(action, AttemptFailed) else [action]


def loses_the_last(action: Action) -> list[Action]:
    if isinstance(action, ForwardBatch) and len(action.forwards) > 2:
        return [replace(action, forwards=action.forwards[:-1])]
    return [action]


class TakesWorkForNone(Dispatcher):
    """Treats the reply DONE (the handler has run, and never returns a value) as an empty reply."""

    def step(self, event: Event, now: float) -> list[Action]:
        if isinstance(event, ReplyArrived) and event.reply.outcome is Outcome.DONE:
            event = replace(event, reply=replace(event.reply, outcome=Outcome.EMPTY))
        return super().step(event, now)


class TakesKillForEnd(Dispatcher):
    """Lets the requests of a killed worker go on at once."""

    def expire(self, now: float) -> list[Action]:
        actions = super().expire(now)
        for kill in [action for action in actions if isinstance(action, Kill)]:
            actions += self.step(WorkerLost(kill.worker), now)
        return actions


class MixesReplies(Dispatcher):
    def step(self, event: Event, now: float) -> list[Action]:
        if isinstance(event, BatchReplied):
            event = replace(event, replies=event.replies[::-1])
        return super().step(event, now)


BROKEN: dict[str, tuple[str, type[Dispatcher]]] = {
    "no answer": ("P1 one answer", without(Answer)),
    "no refusal": ("P1 one answer", without(Refuse)),
    "a reply is not heard": ("P1 one answer", deaf_to(ReplyArrived)),
    "timers never fire": ("P1 deadline", Sleepy),
    "timers fire too late": ("P1 deadline", FiresTimersLate),
    "somebody else's answer": ("P2 its own answer", distorted(with_value)),
    "everything is sent twice": ("P4 failover", twice(Forward)),
    "batches are sent twice": ("P4 failover", twice(ForwardBatch)),
    "a batch loses its last request": ("P4 failover", distorted(loses_the_last)),
    "the replies of a batch are mixed up": ("P2 its own answer", MixesReplies),
    "the replies to a batch are not heard": ("P1 one answer", deaf_to(BatchReplied)),
    "a death is not heard": ("P1 one answer", deaf_to(WorkerLost)),
    "a worker that is up is not used": ("P4 failover", deaf_to(WorkerReady)),
    "the wait for a killed run is not reported": ("one run at a time", distorted(hides_the_wait)),
    "work that is done is done again": ("P4 untried", TakesWorkForNone),
    "a drain that does not end": ("drain", NeverDone),
}
