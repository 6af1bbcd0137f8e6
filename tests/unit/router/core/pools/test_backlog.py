"""A pool that is behind passes over the requests that have waited too long."""

import pytest

from balancer.protocol.vocabulary import Reason
from tests.support.core.story import START, Story, answer, request


def behind(*waiting):
    """Return the story of a worker that wastes its time on request 1 until 2 s after the start."""
    story = Story("a")
    story.at(START, request(0), request(1, timeout_s=2))
    story.at(START + 0.5, *waiting)
    story.at(START + 1.1, answer("a"))
    assert story.at(START + 2)[0].startswith("1 <- 504")
    return story


def test_a_pool_that_is_behind_passes_over_requests_that_have_waited_half_their_time():
    story = behind(request(2, timeout_s=3), request(3, timeout_s=4))
    said = story.at(START + 2.1, answer("a"))
    assert said[1:] == ["2 <- 503 queue_full", "3 -> a (attempt 1)"]
    refusal = story.refusal()
    assert (refusal.reason, refusal.may_have_run) == (Reason.QUEUE_FULL, False)
    assert refusal.retry_after_s == 1.5


def test_the_last_request_of_a_priority_is_tried():
    story = behind(request(2, timeout_s=3), request(3, timeout_s=4, priority=2))
    assert story.at(START + 2.1, answer("a"))[1:] == ["2 -> a (attempt 1)"]


@pytest.mark.parametrize("waiting", [(), (request(2, timeout_s=30),)], ids=["idle", "patient"])
def test_a_pool_has_caught_up_when_a_worker_finds_no_similar_request(waiting):
    story = behind(*waiting)
    story.at(START + 2.1, answer("a"))
    story.at(START + 2.1, *[request(number, timeout_s=2) for number in (2, 3, 4)[len(waiting) :]])
    assert story.at(START + 3.5, answer("a")) == ["2 <- 200 from a", "3 -> a (attempt 1)"]
