"""Workers are told how many earlier attempts did no work, so that tasks can limit the others."""

from balancer.protocol.vocabulary import Batching, Outcome
from balancer.router.core.actions import Forward, ForwardBatch
from tests.support.core.story import (
    Story,
    answer,
    dies,
    empty,
    nothing,
    replies,
    request,
    undelivered,
)
from tests.unit.router.core.worker_replies import later


def declined(story: Story) -> int:
    """The number in the one request that was sent in the latest ``at``."""
    (forward,) = (action for action in story.actions if isinstance(action, Forward))
    return forward.declined


def test_an_attempt_without_work_counts_and_a_death_does_not() -> None:
    story = Story("a", "b", "c", "d")
    story.at(1000.0, request(1))
    assert declined(story) == 0
    for ended, count in ((empty("a"), 1), (undelivered("b"), 2), (dies("c"), 2)):
        story.at(1000.0, ended)
        assert declined(story) == count
    story.at(1000.0, later("d"))
    story.at(1000.2)
    assert declined(story) == 3


def test_a_function_that_returned_none_has_run_but_that_of_the_next_pool_has_not() -> None:
    story = Story(pools={"x": "a b", "y": "c"})
    story.at(1000.0, request(1))
    story.at(1000.0, nothing("a"))
    assert declined(story) == 0
    story.at(1000.0, nothing("b"))
    assert declined(story) == 2


def test_a_batch_has_the_number_of_each_request() -> None:
    story = Story("a", "b", batching=Batching.EACH, batch_max=8)
    story.know(0.0001)
    story.at(1000.0, request(1), request(2), request(3), request(4))
    assert story.at(1000.0, answer("a")) == ["1 <- 200 from a", "3, 4 -> a together"]
    story.at(1000.0, replies("a", Outcome.EMPTY, Outcome.EMPTY), answer("b"))
    (batch,) = (action for action in story.actions if isinstance(action, ForwardBatch))
    assert [(one.request, one.declined) for one in batch.forwards] == [(3, 1), (4, 1)]
