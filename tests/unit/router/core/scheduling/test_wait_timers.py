"""How long a request waits for a worker to come back, and for its first worker."""

from tests.support.core.story import (
    Story,
    answer,
    comes_up,
    connects,
    dies,
    empty,
    leaves,
    request,
    undelivered,
)


def test_with_everybody_down_a_request_waits_for_the_grace_and_no_longer() -> None:
    story = Story("-a", revive_grace_s=1.0)
    assert story.at(1000.0, request(1)) == []
    assert story.at(1000.999) == []
    assert story.at(1001.0) == ["1 <- 503 no_workers"]


def test_a_worker_that_connects_cancels_the_grace_timer() -> None:
    story = Story("-a", revive_grace_s=1.0)
    story.at(1000.0, request(1))
    assert story.at(1000.9, connects("a")) == []
    assert story.at(1005.0) == []


def test_a_new_grace_starts_when_the_connecting_worker_dies() -> None:
    story = Story("-a", revive_grace_s=1.0)
    story.at(1000.0, request(1))
    story.at(1000.9, connects("a"))
    assert story.at(1005.0, dies("a")) == []
    assert story.at(1005.999) == []
    assert story.at(1006.0) == ["1 <- 503 no_workers"]


def test_the_death_of_another_does_not_prolong_the_grace() -> None:
    story = Story("a", "-b", revive_grace_s=1.0)
    story.at(1000.0, request(1))
    story.at(1000.0, empty("a"))
    assert story.at(1000.9, dies("a")) == []
    assert story.at(1001.0) == ["1 <- 503 exhausted after 1 attempt; a empty"]


def test_no_grace_runs_while_an_untried_worker_is_overdue() -> None:
    story = Story("a", "-b", revive_grace_s=0.5)
    story.at(1000.0, request(1, timeout_s=1.0))
    story.at(1001.0, request(2))
    assert story.at(1003.0) == []
    assert story.at(1003.5, dies("a")) == []
    assert story.at(1003.999) == []
    assert story.at(1004.0) == ["2 <- 503 no_workers"]


def test_a_forwarded_request_is_not_caught_by_its_old_grace() -> None:
    story = Story("-a", revive_grace_s=1.0)
    story.at(1000.0, request(1))
    assert story.at(1000.5, *comes_up("a")) == ["1 -> a (attempt 1)"]
    assert story.at(1002.0) == []
    assert story.at(1002.0, undelivered("a")) == []
    assert story.at(1002.999) == []
    assert story.at(1003.0) == ["1 <- 503 exhausted after 1 attempt; a undelivered"]


def test_the_wait_for_a_first_worker_can_be_bounded() -> None:
    story = Story("a", queue_timeout_s=2.0)
    story.at(1000.0, request(1))
    story.at(1000.5, request(2))
    assert story.at(1002.499) == []
    assert story.at(1002.5) == ["2 <- 503 queue_timeout"]
    assert story.at(1003.0, answer("a")) == ["1 <- 200 from a"]


def test_a_forwarded_request_is_not_caught_by_its_queue_timeout() -> None:
    story = Story("a", queue_timeout_s=2.0)
    story.at(1000.0, request(1), request(2))
    assert story.at(1001.0, answer("a"))[-1] == "2 -> a (attempt 1)"
    assert story.at(1005.0) == []


def test_a_request_that_left_the_queue_for_good_has_no_queue_timeout() -> None:
    story = Story("a", queue_timeout_s=2.0)
    story.at(1000.0, request(1), request(2, timeout_s=1.0), request(3, "other"))
    assert story.at(1001.0, leaves("other")) == ["3 forgotten", "2 <- 504 deadline"]
    assert story.at(1009.0) == []


def test_the_wait_for_a_second_worker_has_no_queue_timeout() -> None:
    story = Story("a", "b", queue_timeout_s=2.0)
    story.at(1000.0, request(1), request(2))
    assert story.at(1000.1, empty("a")) == []
    assert story.at(1009.0) == []


def test_a_change_of_the_pool_does_not_prolong_the_queue_timeout() -> None:
    story = Story("a", "-b", queue_timeout_s=2.0)
    story.at(1000.0, request(1), request(2))
    story.at(1001.0, dies("b"), *comes_up("b"), request(3))
    story.at(1001.5, dies("b"))
    assert story.at(1003.0) == ["3 <- 503 queue_timeout"]
