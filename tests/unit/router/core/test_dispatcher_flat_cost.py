"""The cost of a request, counted in calls, does not grow with other requests or workers."""

import subprocess
import sys
from types import FrameType
from typing import Any

import pytest

from balancer.protocol.vocabulary import Batching
from balancer.router.core.events import Event, RequestsArrived
from tests.support.core.story import Story, answer, request
from tests.support.processes import PROJECT

FEW, MANY = 4, 256


def calls(story: Story, *events: Event) -> int:
    """How many functions the core calls to make up its mind."""
    count = 0

    def note(frame: FrameType, what: str, _: Any) -> None:
        nonlocal count
        count += what == "call" and "/core/" in frame.f_code.co_filename

    sys.setprofile(note)
    try:
        for event in events:
            story.core.step(event, story.now)
    finally:
        sys.setprofile(None)
    return count


def workers(count: int, **limits: Any) -> Story:
    """They know batches, are quick, and have nothing to do."""
    names = [f"w{number}" for number in range(count)]
    story = Story(*names, batching=Batching.EACH, **limits)
    story.know(0.00001)
    return story


TOGETHER = RequestsArrived((request(1), request(2)))


@pytest.mark.parametrize("batch_max", [1, 32])
@pytest.mark.parametrize("arrival", [request(1), TOGETHER], ids=["alone", "together"])
def test_the_cost_of_a_request_does_not_grow_with_idle_workers(
    batch_max: int, arrival: Event
) -> None:
    few, many = (calls(workers(n, batch_max=batch_max), arrival) for n in (FEW, MANY))
    assert 0 < many <= few


@pytest.mark.parametrize("batch_max", [1, 32])
def test_the_cost_of_a_request_does_not_grow_with_the_queue(batch_max: int) -> None:
    """As many go along as may; those behind them are not looked at."""
    costs = []
    for waiting in (100, 1000):
        story = workers(1, batch_max=batch_max)
        for number in range(waiting):
            story.at(story.now, request(number))
        costs.append(calls(story, request(5000)))
        story.at(story.now, answer("w0", took_s=0.0001))
        costs[-1] += calls(story, answer("w0"))
    assert 0 < costs[1] <= costs[0]


def test_queueing_a_group_of_requests_costs_fewer_calls_than_one_by_one() -> None:
    story = workers(1)
    story.at(story.now, request(1))
    many = RequestsArrived(tuple(map(request, range(10, 42))))
    one_by_one = workers(1)
    one_by_one.at(one_by_one.now, request(1))
    assert calls(story, many) < calls(one_by_one, *many.arrivals) - 3 * len(many.arrivals)


BATCHES = """
import sys
from itertools import count
from balancer.protocol.vocabulary import Batching
from balancer.protocol.vocabulary import Outcome
from tests.support.processes import PROJECT
from tests.support.core.story import Story, answer, replies, request

story = Story("a", batching=Batching.EACH, batch_max=16)
numbers = count(1)

def play(rounds):
    for size in [2 + number % 15 for number in range(rounds)]:
        story.at(story.now, *[request(next(numbers)) for _ in range(1 + size)])
        story.at(story.now + 0.0001, answer("a", took_s=0.00001))
        story.at(story.now + 0.0001, replies("a", *[Outcome.ANSWER] * size))
        assert not story.core.open_requests
    story.actions.clear()
    return sys.getallocatedblocks()

print(play(300), play(4000))
"""


@pytest.mark.slow
def test_memory_does_not_grow_with_requests_that_have_ended() -> None:
    """Nor by Python: a tuple that a generator fills leaves one of another length for others."""
    done = subprocess.run(
        [sys.executable, "-c", BATCHES], cwd=PROJECT, capture_output=True, check=True
    )
    before, after = map(int, done.stdout.split())
    assert after < before + 1500  # free lists take up to 600, and one such tuple takes 3,900
