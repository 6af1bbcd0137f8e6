"""A request that hung a worker or killed two is deferred: it must not take all workers."""

from typing import Any

from balancer.core.events import Batching
from tests.core.story import Story, answer, comes_up, dies, request


def test_after_one_death_a_request_goes_ahead_of_untried_ones() -> None:
    story = Story("a", "b", "c")
    story.at(1000.0, *[request(number) for number in range(1, 5)])
    assert story.at(1000.1, dies("a")) == []
    assert story.at(1000.2, answer("b"))[-1] == "1 -> b (attempt 2)"


def test_after_one_timeout_a_request_goes_to_an_idle_worker_at_once() -> None:
    story = Story("a", "b", try_timeout_s=1.0)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == ["1 -> b (attempt 2)"]


def test_after_a_timeout_a_request_waits_behind_all_others() -> None:
    story = Story("a", "b", try_timeout_s=1.0, hang_kill_after_s=9.0)
    story.at(1000.0, request(1))
    story.at(1000.5, request(2), request(3), request(4, priority=2))
    assert story.at(1001.0) == []
    assert story.at(1001.1, answer("b")) == ["2 <- 200 from b", "3 -> b (attempt 1)"]
    assert story.at(1001.2, answer("b"))[-1] == "4 -> b (attempt 1)"
    assert story.at(1001.3, answer("b"))[-1] == "1 -> b (attempt 2)"


def test_two_suspects_go_one_after_the_other() -> None:
    story = Story(*"abcd", try_timeout_s=1.0, hang_kill_after_s=5.0)
    story.at(1000.0, request(1), request(2))
    assert story.at(1001.0) == ["1 -> c (attempt 2)"]
    assert story.at(1001.5, dies("a"), *comes_up("a#2"), dies("b"), *comes_up("b#2")) == []
    assert story.at(1001.6, answer("c"))[-1] == "2 -> c (attempt 2)"


def test_after_two_deaths_a_request_waits_until_both_workers_are_back() -> None:
    story = Story("a", "b", "c")
    story.at(1000.0, request(1), dies("a"), dies("b"))
    assert story.at(1000.1, *comes_up("a#2")) == []
    assert story.at(1000.2, *comes_up("b#2")) == ["1 -> c (attempt 3)"]


def test_a_suspect_waits_while_a_worker_is_busy_for_unusually_long() -> None:
    story = Story(*"abcd", try_timeout_s=1.0, hang_kill_after_s=0.2, revive_grace_s=9.0)
    story.at(1000.0, request(1), request(2))
    story.at(1000.01, answer("b"))
    assert story.at(1000.5, request(3)) == ["3 -> b (attempt 1)"]
    assert story.at(1001.0) == []
    assert story.at(1001.1, answer("b")) == ["3 <- 200 from b", "1 -> b (attempt 2)"]


def test_a_suspect_waits_for_dead_workers_at_most_hang_kill_after_plus_grace() -> None:
    story = Story("a", "b", "c", "-d", hang_kill_after_s=2.0, revive_grace_s=1.0)
    story.at(1000.0, request(1), dies("a"), dies("b"))
    assert story.at(1002.999) == []
    assert story.at(1003.0) == ["1 -> c (attempt 3)"]


def test_a_suspect_waits_only_while_there_is_time_for_a_whole_attempt() -> None:
    story = Story("a", "b", "c", try_timeout_s=1.0, deadline_s=2.0)
    story.at(1000.0, request(1), dies("a"))
    assert story.at(1000.5, dies("b")) == []
    assert story.at(1001.0) == ["1 -> c (attempt 3)"]


def test_when_one_suspect_is_answered_the_next_gets_an_untried_worker() -> None:
    story = Story(*"abc", try_timeout_s=1.0, hang_kill_after_s=0.25)
    story.at(1000.0, request(1))
    story.at(1000.5, request(2))
    assert story.at(1001.0) == []
    assert story.at(1001.2, *comes_up("a#2")) == ["1 -> c (attempt 2)"]
    assert story.at(1001.75, *comes_up("b#2")) == []
    assert story.at(1001.8, answer("c")) == [
        "1 <- 200 from c after 2 attempts; a timeout",
        "2 -> c (attempt 2)",
    ]


def test_a_new_suspect_leaves_the_last_idle_worker_to_other_requests() -> None:
    story = Story("a", "b", "c", try_timeout_s=1.0, hang_kill_after_s=0.5)
    story.at(1000.0, request(1))
    story.at(1000.9, request(2))
    assert story.at(1001.0) == []
    assert story.at(1001.1, request(3)) == ["3 -> c (attempt 1)"]
    assert story.at(1001.2, answer("c")) == ["3 <- 200 from c"]
    assert story.at(1001.25, request(4)) == ["4 -> c (attempt 1)"]
    assert story.at(1001.3, answer("c")) == ["4 <- 200 from c", "1 -> c (attempt 2)"]


def test_after_its_deferral_a_suspect_goes_ahead_of_untried_requests() -> None:
    story = Story("a", "b", try_timeout_s=1.0, hang_kill_after_s=0.5, revive_grace_s=0.5)
    story.at(1000.0, request(1))
    story.at(1000.5, request(2), request(3), request(4))
    story.at(1001.0)
    assert story.at(1001.4, answer("b"))[-1] == "3 -> b (attempt 1)"
    story.at(1002.0)
    assert story.at(1002.1, answer("b"))[-1] == "1 -> b (attempt 2)"


def test_the_deadline_of_another_request_does_not_prolong_a_deferral() -> None:
    story = Story("a", "b", "-c", try_timeout_s=1.0, hang_kill_after_s=0.5, revive_grace_s=0.5)
    story.at(1000.0, request(1), dies("a"), dies("b"), *comes_up("a#2"), *comes_up("b#2"))
    assert story.at(1000.5, request(2, timeout_s=0.25)) == ["2 -> a#2 (attempt 1)"]
    assert story.at(1000.75)[0].startswith("2 <- 504 deadline")
    assert story.at(1001.0) == ["1 -> b#2 (attempt 3)"]


def test_a_suspect_that_waited_for_its_overdue_worker_defers_other_suspects() -> None:
    story = Story(*"abcd", overtime=True, retry_budget=0.5, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == []
    assert story.at(1010.5, dies("a"), *comes_up("a#2")) == ["1 -> b (attempt 2)"]
    story.at(1010.5, request(2), request(3))
    story.at(1010.6, answer("d"), dies("c"))
    assert story.at(1010.7, dies("d"), *comes_up("c#2"), *comes_up("d#2")) == []


def test_requests_that_wait_for_a_batch_keep_their_order_beside_a_suspect() -> None:
    limits: dict[str, Any] = {"try_timeout_s": 1.0, "hang_kill_after_s": 9.0, "max_body_bytes": 100}
    story = Story(*"abcd", batching=Batching.WHOLE, batch_max=8, batch_wait_s=1.0, **limits)
    story.at(1000.0, request(1))
    assert story.at(1003.0) == ["1 -> a (attempt 1)", "1 -> b (attempt 2)"]
    story.at(1003.0, request(2, size_bytes=100), request(3, size_bytes=100))
    story.at(1003.5, request(4), request(5), request(6, once=True))
    assert story.at(1004.0, answer("c")) == [
        "6 <- 200 from c",
        "2 -> c (attempt 1)",
        "3 -> d (attempt 1)",
    ]


def test_a_request_that_killed_its_worker_leaves_the_last_one_to_those_that_waited() -> None:
    story = Story("a", "b")
    story.at(1000.0, *[request(number) for number in range(1, 5)])
    assert story.at(1000.1, dies("a")) == []
    assert story.at(1000.2, request(5)) == []
    assert story.at(1000.3, answer("b")) == ["2 <- 200 from b", "3 -> b (attempt 1)"]
    assert story.at(1000.4, answer("b")) == ["3 <- 200 from b", "4 -> b (attempt 1)"]
    assert story.at(1000.5, answer("b")) == ["4 <- 200 from b", "5 -> b (attempt 1)"]
    assert story.at(1000.6, *comes_up("a#2")) == ["1 -> a#2 (attempt 2)"]


def test_the_first_worker_that_comes_back_is_for_those_that_waited() -> None:
    story = Story("a")
    story.at(1000.0, request(1), request(2))
    story.at(1000.1, dies("a"), request(3))
    assert story.at(1000.2, *comes_up("a#2")) == ["2 -> a#2 (attempt 1)"]
    assert story.at(1000.3, answer("a#2"))[1:] == ["1 -> a#2 (attempt 2)"]


def test_near_its_deadline_a_request_that_killed_a_worker_gets_the_last_one() -> None:
    story = Story("a", "b", deadline_s=30.0, try_timeout_s=10.0)
    story.at(1000.0, *[request(number) for number in range(1, 6)])
    assert story.at(1001.0, dies("a")) == []
    assert story.at(1009.0, answer("b"))[-1] == "3 -> b (attempt 1)"
    assert story.at(1018.0, answer("b"))[-1] == "4 -> b (attempt 1)"
    assert story.at(1020.0, answer("b"))[-1] == "1 -> b (attempt 2)"
