"""The requests of a client that has left are dropped, and nothing is kept of that client."""

import sys

from balancer.protocol.vocabulary import ClientId, RequestId
from balancer.router.core.events import RequestArrived
from tests.support.core.story import (
    Story,
    answer,
    dies,
    leaves,
    request,
)

# --- the client leaves -------------------------------------------------------------------------


def test_queued_requests_of_a_client_that_left_are_dropped() -> None:
    story = Story("a")
    story.at(1000.0, request(1, "one"), request(2, "two"), request(3, "two"), request(4, "one"))
    assert story.at(1000.1, leaves("two")) == ["2 forgotten", "3 forgotten"]
    assert story.at(1000.2, answer("a"))[-1] == "4 -> a (attempt 1)"


def test_the_reply_to_a_client_that_left_is_dropped_and_frees_its_worker() -> None:
    story = Story("a")
    story.at(1000.0, request(1, "one"), request(2, "two"))
    assert story.at(1000.1, leaves("one")) == ["1 forgotten"]
    assert story.at(1000.2, answer("a")) == ["reply of a to 1 dropped", "2 -> a (attempt 1)"]


def test_a_request_whose_client_left_is_not_tried_again() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    story.at(1000.1, leaves())
    assert story.at(1000.2, dies("a")) == []
    assert story.at(1100.0) == []


def test_the_leaving_of_an_unknown_client_changes_nothing() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    assert story.at(1000.1, leaves("nobody")) == []
    assert story.at(1000.2, leaves()) == ["1 forgotten"]
    assert story.at(1000.3, leaves()) == []


def test_nothing_is_kept_of_a_client_whose_requests_are_over() -> None:
    story, client = Story("a"), ClientId(bytes(range(40)))
    references = sys.getrefcount(client)
    for number in range(10):
        story.at(1000.0 + number, RequestArrived(RequestId(number), client), answer("a"))
    story.at(1100.0)
    assert sys.getrefcount(client) == references
