"""A handler asks for a later attempt: when that comes, and when the request ends instead."""

from balancer.router.core.scheduling.attempts import count_declined
from balancer.router.reports.log_messages import refused
from tests.support.core.story import Story, answer, dies, request
from tests.unit.router.core.worker_replies import later


def test_the_request_is_tried_again_twice_as_late_each_time() -> None:
    story = Story("a")
    assert story.at(1000.0, request(1)) == ["1 -> a (attempt 1)"]
    assert story.at(1000.0, later("a")) == []
    assert story.at(1000.09) == []
    assert story.at(1000.1) == ["1 -> a (attempt 2)"]
    assert story.at(1000.1, later("a")) == []
    assert story.at(1000.29) == []
    assert story.at(1000.31) == ["1 -> a (attempt 3)"]
    assert story.at(1000.4, answer("a")) == ["1 <- 200 from a after 3 attempts; a retry, a retry"]


def test_the_worker_serves_others_meanwhile() -> None:
    story = Story("a")
    story.at(1000.0, request(1), request(2))
    assert story.at(1000.0, later("a", 3.0)) == ["2 -> a (attempt 1)"]
    assert story.at(1002.9, answer("a")) == ["2 <- 200 from a"]
    assert story.at(1003.0) == ["1 -> a (attempt 2)"]


def test_without_time_for_another_attempt_the_request_ends_at_once() -> None:
    story = Story("a")
    story.at(1000.0, request(1, timeout_s=2.0))
    story.at(1001.0, later("a", 1.0))
    refusal = story.refusal()
    assert refusal.reason == "exhausted"
    assert refusal.detail == "the handler asked for a later attempt: locked"
    assert not refusal.may_have_run


def test_a_request_that_may_run_once_is_not_tried_again() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1, once=True))
    story.at(1000.0, later("a"))
    assert story.refusal().reason == "exhausted"


def test_a_waiting_request_ends_with_its_client_or_its_deadline() -> None:
    story = Story("a")
    story.at(1000.0, request(1, timeout_s=5.0))
    story.at(1000.0, later("a", 3.0), dies("a"))
    assert story.at(1003.0) == []  # the only worker is down
    assert story.core.open_requests == 1
    story.at(1005.0)
    assert story.refusal().request == 1
    assert story.core.next_deadline() is None or story.core.open_requests == 0


def test_a_request_keeps_its_latest_attempts_and_their_count() -> None:
    story = Story("a")
    story.at(1000.0, request(1, timeout_s=200.0))
    for number in range(100):
        story.at(1000.0 + number, later("a", 0.5))
        story.at(1000.6 + number)
    [kept] = story.core.requests()
    assert len(kept.history.tried) == 21  # also the slot's first
    assert count_declined(kept, kept.placement.pools[0]) == 100
    story.at(1100.0, later("a", 500.0))
    refusal = story.refusal()
    assert (refusal.attempts, len(refusal.tried)) == (101, 20)
    assert "after 101 attempts, ending with a " in refused("r", refusal, 1.0, is_logged=True).text
