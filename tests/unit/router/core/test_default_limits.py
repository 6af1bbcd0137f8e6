"""Numbers: the documented defaults, and what happens at each limit and one beyond it."""

import dataclasses

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Batching
from balancer.router.core.events import Event, RequestsArrived
from tests.support.core.story import Story, answer, comes_up, dies, leaves, request
from tests.support.core.traffic import default_limits


def test_the_defaults_are_the_documented_ones() -> None:
    assert dataclasses.asdict(Limits()) == {
        "deadline_s": 100.0,
        "has_default_deadline": False,
        "deadline_max_s": 300.0,
        "try_timeout_s": 30.0,
        "has_default_limit": False,
        "try_start_min_s": 0.001,
        "queue_limit": 1024,
        "queue_limit_bytes": 64 * 1024 * 1024,
        "queue_timeout_s": None,
        "sticky_wait_s": None,
        "stream_idle_s": 60.0,
        "client_limit": 1024,
        "max_body_bytes": 16 * 1024 * 1024,
        "retry_budget": 0.2,
        "retry_budget_window_s": 10,
        "retry_budget_per_worker": 2,
        "strikes": 3,
        "revive_grace_s": None,
        "cancel_grace_s": 2.0,
        "scale_down_after_s": 60.0,
        "ejection_tries": 3,
        "ejection_s": 5.0,
        "ejection_max_s": 300.0,
        "once_ids_limit": 65_536,
        "batch_max": 1,
        "batch_budget_s": 0.001,
        "batch_wait_s": 0.0,
        "hedge_after": None,
        "tries_per_hedge": 50,
        "on_empty_next_pool": False,
    }


# --- the deadline ------------------------------------------------------------------------------


def test_a_request_without_a_timeout_gets_the_default_deadline() -> None:
    story = Story("a", deadline_s=5.0)
    story.at(1000.0, request(1))
    assert story.at(1004.999) == []
    assert story.at(1005.0) == ["1 <- 504 deadline after 1 attempt; a timeout; may have run"]


def test_a_client_may_ask_for_less_or_more_time() -> None:
    story = Story("a", deadline_s=5.0, try_timeout_s=99.0)
    story.at(1000.0, request(1, timeout_s=7.0))
    story.at(1000.0, request(2, timeout_s=1.0))
    assert story.at(1001.0) == ["2 <- 504 deadline"]
    assert story.at(1006.999) == []
    assert story.at(1007.0) == ["1 <- 504 deadline after 1 attempt; a timeout; may have run"]


def test_a_timeout_above_deadline_max_is_cut_to_it() -> None:
    story = Story("a", deadline_max_s=300.0, try_timeout_s=999.0)
    story.at(1000.0, request(1, timeout_s=1e300))
    assert story.at(1299.999) == []
    assert story.at(1300.0) == ["1 <- 504 deadline after 1 attempt; a timeout; may have run"]


def test_a_request_whose_time_is_spent_on_arrival_is_not_executed() -> None:
    story = Story("a")
    assert story.at(1000.0, request(1, timeout_s=0.0)) == ["1 <- 504 deadline"]


def test_a_try_starts_with_just_enough_time_and_not_with_less() -> None:
    story = Story("a", "b", try_start_min_s=0.25)
    assert story.at(1000.0, request(1, timeout_s=0.25)) == ["1 -> a (attempt 1)"]
    assert story.at(1000.0, request(2, timeout_s=0.125)) == ["2 <- 504 deadline"]


def test_a_free_worker_goes_to_the_next_in_line_when_the_first_has_no_time_left() -> None:
    story = Story("a", try_start_min_s=0.25)
    story.at(1000.0, request(1))
    story.at(1000.0, request(2, timeout_s=1.0), request(3))
    assert story.at(1000.875, answer("a")) == [
        "1 <- 200 from a",
        "2 <- 504 deadline",
        "3 -> a (attempt 1)",
    ]


# --- the time until the first attempt ----------------------------------------------------------


def with_defaults(*workers: str, batching: Batching = Batching.NONE, **chosen) -> Story:
    return Story(*workers, batching=batching, **dataclasses.asdict(default_limits(**chosen)))


@pytest.mark.parametrize(
    ("chosen", "timeout_s", "wait_s"),
    [
        ({}, None, 30),
        ({"try_timeout_s": 5.0}, None, 30),
        ({}, 60.0, 60),
        ({"deadline_s": 100.0}, None, 100),
        ({"deadline_s": 20.0, "has_default_deadline": True}, None, 20),
    ],
)
def test_only_the_default_deadline_is_cut_to_30_s_until_the_first_attempt(
    chosen, timeout_s, wait_s
) -> None:
    story = with_defaults("-a", **chosen)
    story.at(1000.0, request(1, timeout_s=timeout_s))
    assert story.at(1000.0 + wait_s - 0.001) == []
    assert story.at(1000.0 + wait_s) == ["1 <- 504 deadline"]


def test_after_its_first_attempt_a_request_has_the_whole_deadline_and_no_more() -> None:
    story = with_defaults("-a")
    story.at(1000.0, request(1))
    assert story.at(1029.0, *comes_up("a"), dies("a")) == ["1 -> a (attempt 1)"]
    assert story.at(1080.0, *comes_up("a#2")) == ["1 -> a#2 (attempt 2)"]
    assert story.at(1099.999) == []
    assert story.at(1100.0)[0].startswith("1 <- 504 deadline after 2 attempts")


def test_a_first_attempt_after_a_long_wait_has_its_whole_limit() -> None:
    story = with_defaults("-a")
    story.at(1000.0, request(1))
    story.at(1029.0, *comes_up("a"))
    assert story.at(1058.999) == []
    assert story.at(1059.0)[0] == "kill a for 1"


def test_each_request_of_a_batch_gets_the_whole_deadline() -> None:
    story = with_defaults("a", batching=Batching.WHOLE, batch_max=2)
    assert story.at(1000.0, RequestsArrived((request(1), request(2)))) == ["1, 2 -> a together"]
    assert story.at(1099.999) == ["kill a for 1, 2"]
    assert [line[:8] for line in story.at(1100.0)] == ["1 <- 504", "2 <- 504"]


# --- at the door -------------------------------------------------------------------------------


def test_a_body_at_the_limit_passes_and_one_byte_more_does_not() -> None:
    story = Story("a", "b", max_body_bytes=100)
    assert story.at(1000.0, request(1, size_bytes=100)) == ["1 -> a (attempt 1)"]
    assert story.at(1000.0, request(2, size_bytes=101)) == ["2 <- 413 too_large"]
    assert story.core.open_requests == 1


def test_a_client_has_its_limit_of_open_requests_and_no_more() -> None:
    story = Story("a", client_limit=2)
    story.at(1000.0, request(1, "one"), request(2, "one"))
    assert story.at(1000.1, request(3, "one")) == ["3 <- 429 client_limit"]
    assert story.at(1000.1, request(4, "two")) == []


@pytest.mark.parametrize("end", [answer("a"), leaves("one")])
def test_a_request_that_is_over_makes_room_for_its_clients_next(end: Event) -> None:
    story = Story("a", client_limit=1)
    story.at(1000.0, request(1, "one"))
    story.at(1000.1, end)
    assert story.at(1000.2, request(2, "one"))[:1] != ["2 <- 429 client_limit"]
    assert story.at(1000.2, request(3, "one")) == ["3 <- 429 client_limit"]


@pytest.mark.parametrize(
    ("timeout_s", "try_timeout_s", "advice"),
    [
        (1.0, 3.0, "a was busy with the request: {timeout}"),
        (None, 3.0, "a was busy with the request: {timeout}"),
        (4.0, 3.0, "{too_slow}: {try_timeout}; b was busy with the request: {timeout}"),
        (2.0, 1.5, "{too_slow}: {try_timeout}; b was busy with the request: {timeout}"),
        (None, 1.5, "{too_slow}; b was busy with the request: {try_timeout}"),
        (20.0, 3.0, "{too_slow}; b was busy with the request: {try_timeout}; {longest}"),
    ],
)
def test_a_504_names_only_the_limits_that_ended_the_call(timeout_s, try_timeout_s, advice):
    story = Story(
        "a",
        "b",
        deadline_s=2.0,
        deadline_max_s=5.0,
        try_timeout_s=try_timeout_s,
        replaces_killed=True,
    )
    story.at(1000.0, request(1, timeout_s=timeout_s))
    story.at(1005.0)
    assert story.refusal().detail == advice.format(
        too_slow="a took longer than try_timeout",
        longest="no call gets more time than deadline_max, which is 5 s",
        timeout="give the call a longer timeout",
        try_timeout="set try_timeout above your longest job",
    )
