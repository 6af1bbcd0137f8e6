"""Simulated clusters whose clients take results in chunks, and proof that the checks notice
mistakes."""

from typing import Any

import pytest

from balancer.router.core.actions import Action, CloseStream, Continue
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import ChunkArrived, Event, ReplyArrived
from balancer.router.core.timer_events import StreamIdle
from tests.faults.simulation.simulator import Result
from tests.faults.simulation.worlds.streaming import play_streaming


def test_no_promise_is_broken_by_streams() -> None:
    results = [play_streaming(seed) for seed in range(150)]
    assert {seed: str(r.error) for seed, r in enumerate(results) if r.error is not None} == {}
    assert sum(result.faults["chunks"] for result in results) > 500
    assert count(results, Continue) > 250
    assert count(results, CloseStream) > 50


def count(results: list[Result], kind: type[Action]) -> int:
    return sum(
        isinstance(action, kind)
        for result in results
        for _, _, actions in result.trace
        for action in actions
    )


class FreesTheWorker(Dispatcher):
    """A core that treats a chunk as the whole answer."""

    def step(self, event: Event, now: float) -> list[Action]:
        if isinstance(event, ChunkArrived):
            event = ReplyArrived(event.worker, event.reply)
        return super().step(event, now)


class WaitsForever(Dispatcher):
    """A core that never ends the stream of a client that does not read on."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._handlers[StreamIdle] = lambda event, now: None


class RepeatsChunks(Dispatcher):
    """A core that sends a worker's first chunk in place of all later ones."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._first: dict[object, ChunkArrived] = {}

    def step(self, event: Event, now: float) -> list[Action]:
        if isinstance(event, ChunkArrived) and event.reply.status == 206:
            event = self._first.setdefault(event.worker, event)
        return super().step(event, now)


@pytest.mark.parametrize(
    ("core", "promise"),
    [
        (FreesTheWorker, "P3 one at a time"),
        (WaitsForever, "stream"),
        (RepeatsChunks, "stream"),
    ],
)
def test_a_core_that_makes_a_mistake_is_caught(core: type[Dispatcher], promise: str) -> None:
    errors = (play_streaming(seed, core).error for seed in range(100))
    assert any(getattr(error, "promise", None) == promise for error in errors)
