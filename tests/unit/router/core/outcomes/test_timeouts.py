"""When a worker that does not reply is killed."""

import pytest

from balancer.protocol.default_limits import Limits
from balancer.router.core.events import Reconfigured
from tests.support.core.story import POOL, Story, answer, comes_up, dies, leaves, request


def test_a_silent_worker_is_killed_at_its_limit() -> None:
    story = Story("a", "b", replaces_killed=True)
    story.at(1000.0, request(1))
    assert story.at(1009.999) == []
    assert story.at(1010.0) == ["kill a for 1", "1 -> b (attempt 2)"]
    story.at(1010.5, answer("b"))
    assert story.at(1100.0) == []


def test_a_worker_that_died_after_the_deadline_is_not_killed() -> None:
    story = Story("a")
    story.at(1000.0, request(1, timeout_s=1.0))
    story.at(1001.5, dies("a"), *comes_up("a#2"))
    assert story.at(1100.0) == []


def test_a_timeout_below_try_timeout_does_not_kill_the_worker_earlier() -> None:
    story = Story("a")
    story.at(1000.0, request(1, timeout_s=0.1))
    story.at(1000.1)
    assert story.at(1009.9, answer("a")) == ["reply of a to 1 dropped"]
    assert story.at(1100.0) == []


@pytest.mark.parametrize(
    ("wishes", "has_default_limit", "limit_s"),
    [
        ({"try_timeout_s": 0.5}, False, 0.5),
        ({"try_timeout_s": 15.0}, False, 15.0),
        ({"try_timeout_s": 0.5, "only_lengthens": True}, False, 10.0),
        ({"try_timeout_s": 15.0, "only_lengthens": True}, False, 15.0),
        ({"try_timeout_s": 1e9, "timeout_s": 20.0}, False, 20.0),
        ({"timeout_s": 20.0}, False, 10.0),
        ({"timeout_s": 20.0}, True, 20.0),
        ({"timeout_s": 5.0}, True, 10.0),
        ({"timeout_s": 20.0, "try_timeout_s": 0.5}, True, 0.5),
    ],
)
def test_what_a_call_can_make_of_the_limit(wishes, has_default_limit, limit_s) -> None:
    story = Story("a", has_default_limit=has_default_limit)
    story.at(1000.0, request(1, **wishes))
    assert "kill a for 1" not in story.at(999.999 + limit_s)
    assert "kill a for 1" in story.at(1000.0 + limit_s)


def test_a_worker_that_hangs_past_its_requests_deadline_is_killed_all_the_same() -> None:
    story = Story("a")
    story.at(1000.0, request(1, timeout_s=1.0))
    assert story.at(1001.0) == ["1 <- 504 deadline after 1 attempt; a timeout; may have run"]
    assert story.at(1009.999, request(2)) == []
    assert story.at(1010.0) == ["kill a for 1"]


def test_a_worker_whose_client_left_has_the_same_limit() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    assert story.at(1001.0, leaves()) == ["1 forgotten"]
    assert story.at(1009.999) == []
    assert story.at(1010.0) == ["kill a for 1"]


def test_a_killed_worker_gets_nothing_new_even_if_it_replies() -> None:
    story = Story("a", "b", ends_killed=False)
    story.at(1000.0, request(1, once=True))
    assert story.at(1010.0, request(2), request(3)) == ["2 -> b (attempt 1)", "kill a for 1"]
    assert story.at(1010.1, answer("a")) == []
    assert story.at(1010.2, answer("b")) == ["2 <- 200 from b", "3 -> b (attempt 1)"]
    story.at(1010.3, dies("a"))
    assert story.at(1010.4, *comes_up("a#2"), request(4)) == ["4 -> a#2 (attempt 1)"]


def test_a_worker_that_is_not_ours_is_never_killed_and_its_late_reply_frees_it() -> None:
    story = Story("a", is_ours=False)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["1 <- 503 exhausted after 1 attempt; a timeout; may have run"]
    assert story.at(1100.0) == []
    assert story.at(1100.1, answer("a"), request(2))[-1] == "2 -> a (attempt 1)"


def test_a_new_configuration_does_not_shorten_the_limit_of_a_running_attempt() -> None:
    story = Story("a")
    story.at(1000.0, request(1), request(2))
    story.at(1001.0, Reconfigured(Limits(try_timeout_s=2.0), (POOL,)))
    assert story.at(1009.0, answer("a")) == ["1 <- 200 from a", "2 -> a (attempt 1)"]
    assert story.at(1011.0)[0] == "kill a for 2"


def test_a_request_that_hangs_on_both_of_two_workers_gets_a_503_with_the_defaults() -> None:
    usual = Limits()
    story = Story(
        "a",
        "b",
        try_timeout_s=usual.try_timeout_s,
        deadline_s=usual.deadline_s,
        has_default_limit=True,
        has_default_deadline=True,
    )
    story.at(1000.0, request(1))
    assert story.at(1029.999) == []
    assert story.at(1030.0) == ["kill a for 1"]
    assert story.at(1031.0, *comes_up("a#2")) == ["1 -> b (attempt 2)"]
    assert story.at(1060.999) == []
    assert story.at(1061.0) == [
        "kill b for 1",
        "1 <- 503 exhausted after 2 attempts; a timeout, b timeout; may have run",
    ]


def test_a_timeout_costs_retry_budget() -> None:
    story = Story("a", "b", retry_budget=0.0, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == [
        "kill a for 1",
        "1 <- 503 retry_budget after 1 attempt; a timeout; may have run",
    ]
