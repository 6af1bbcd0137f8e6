"""A request goes to an idle worker, waits for a busy one, or is refused if no worker is left."""

from tests.support.core.story import START, Story, answer, comes_up, dies, empty, request


def test_a_request_goes_to_an_idle_worker_or_waits_for_the_first_that_becomes_idle():
    story = Story("a", "b")
    assert story.at(START, request(1), request(2)) == ["1 -> a (attempt 1)", "2 -> b (attempt 1)"]
    assert story.at(START, request(3), request(4)) == []
    assert story.at(START, answer("b")) == ["2 <- 200 from b", "3 -> b (attempt 1)"]
    assert story.at(START, answer("a")) == ["1 <- 200 from a", "4 -> a (attempt 1)"]


def test_a_request_for_which_no_worker_is_left_gets_a_503():
    story = Story("a")
    story.at(START, request(1))
    assert story.at(START, empty("a")) == ["1 <- 503 exhausted after 1 attempt; a empty"]


def test_a_request_that_must_wait_is_refused_if_the_queue_is_full():
    story = Story("a", queue_limit=1)
    story.at(START, request(1), request(2))
    assert story.at(START, request(3)) == ["3 <- 503 queue_full"]


def test_waiting_requests_are_scheduled_again_when_a_worker_comes_or_goes():
    story = Story(pools={"first": "a", "second": "b"})
    assert story.at(START, request(1), request(2)) == ["1 -> a (attempt 1)"]
    assert story.at(START, dies("a")) == ["1 -> b (attempt 2)"]
    assert story.at(START, *comes_up("a#2")) == ["2 -> a#2 (attempt 1)"]
