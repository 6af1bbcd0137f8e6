"""After a failed attempt the request goes to the next worker, unless it may run only once."""

import pytest

from balancer.protocol.vocabulary import AttemptFailure, WorkerId
from balancer.router.core.events import Event
from tests.support.core.story import (
    Story,
    answer,
    comes_up,
    dies,
    empty,
    expired,
    garbled,
    request,
    undelivered,
    worker_id,
)

FAILURES: dict[str, Event] = {
    "undelivered": undelivered("a"),
    "empty": empty("a"),
    "garbled": garbled("a"),
    "died": dies("a"),
}


@pytest.mark.parametrize("why", FAILURES)
def test_a_failed_try_moves_to_the_next_worker_at_once(why: str) -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1000.25, FAILURES[why]) == ["1 -> b (attempt 2)"]
    (failed,) = story.failed_attempts()
    found = (failed.worker, failed.request, failed.attempt, failed.why, failed.took_s)
    assert found == (WorkerId("a", 1), 1, 1, AttemptFailure(why), 0.25)
    assert story.at(1000.5, answer("b")) == [f"1 <- 200 from b after 2 attempts; a {why}"]


def test_a_silent_worker_costs_one_try_timeout() -> None:
    story = Story("a", "b", try_timeout_s=1.0, replaces_killed=True)
    story.at(1000.0, request(1))
    assert story.at(1000.999) == []
    assert story.at(1001.0) == ["kill a for 1", "1 -> b (attempt 2)"]
    assert story.at(1001.5, answer("b")) == ["1 <- 200 from b after 2 attempts; a timeout"]


def test_a_client_may_ask_for_a_shorter_try() -> None:
    story = Story("a", "b", try_timeout_s=1.0, replaces_killed=True)
    story.at(1000.0, request(1, try_timeout_s=0.25))
    assert story.at(1000.25) == ["kill a for 1", "1 -> b (attempt 2)"]


@pytest.mark.parametrize("why", ["undelivered", "empty"])
def test_what_certainly_did_not_run_is_sent_again_even_if_it_may_run_once(why: str) -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1, once=True))
    assert story.at(1000.1, FAILURES[why]) == ["1 -> b (attempt 2)"]


@pytest.mark.parametrize("why", ["garbled", "died"])
def test_what_may_have_run_is_not_sent_again_if_it_may_run_once(why: str) -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1, once=True))
    assert story.at(1000.1, FAILURES[why]) == [
        f"1 <- 503 exhausted after 1 attempt; a {why}; may have run"
    ]


def test_a_silent_worker_ends_a_request_that_may_run_once() -> None:
    story = Story("a", "b", try_timeout_s=1.0, is_ours=False)
    story.at(1000.0, request(1, once=True))
    assert story.at(1001.0) == ["1 <- 503 exhausted after 1 attempt; a timeout; may have run"]
    assert story.at(1001.5, answer("a")) == ["reply of a to 1 dropped"]


@pytest.mark.parametrize("once", [False, True])
def test_a_worker_that_refused_as_too_late_did_not_run_it(once: bool) -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1, once=once))
    assert story.at(1000.1, expired("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, expired("b")) == [
        "1 <- 503 exhausted after 2 attempts; a undelivered, b undelivered"
    ]


@pytest.mark.parametrize("why", ["empty", "garbled"])
def test_the_worker_that_failed_without_dying_is_free_for_others(why: str) -> None:
    story = Story("a")
    story.at(1000.0, request(1), request(2))
    assert story.at(1000.1, FAILURES[why])[-1] == "2 -> a (attempt 1)"


def test_a_request_that_killed_three_workers_is_stopped() -> None:
    story = Story("a", "b", "c", "d")
    story.at(1000.0, request(1))
    assert story.at(1000.1, dies("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, dies("b"), *comes_up("a#2")) == ["1 -> c (attempt 3)"]
    assert story.at(1000.3, dies("c")) == [
        "1 <- 500 poisoned after 3 attempts; a died, b died, c died; may have run"
    ]
    assert story.at(1000.4, request(2)) == ["2 -> d (attempt 1)"]


def test_a_request_that_hung_three_workers_is_stopped() -> None:
    story = Story("a", "b", "c", "d", try_timeout_s=1.0, replaces_killed=True)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == ["kill a for 1", "1 -> b (attempt 2)"]
    assert story.at(1002.0) == ["kill b for 1", "1 -> c (attempt 3)"]
    assert story.at(1003.0) == [
        "kill c for 1",
        "1 <- 500 poisoned after 3 attempts; a timeout, b timeout, c timeout; may have run",
    ]


def test_deaths_and_timeouts_count_together_and_other_failures_do_not() -> None:
    story = Story("a", "b", "c", "d", "e", "f", try_timeout_s=1.0, replaces_killed=True)
    story.at(1000.0, request(1))
    assert story.at(1000.1, dies("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, empty("b")) == ["1 -> c (attempt 3)"]
    assert story.at(1000.3, garbled("c")) == ["1 -> d (attempt 4)"]
    assert story.at(1001.3) == ["kill d for 1", "1 -> e (attempt 5)"]
    assert story.at(1001.5, dies("e")) == [
        "1 <- 500 poisoned after 5 attempts; "
        "a died, b empty, c garbled, d timeout, e died; may have run"
    ]


def test_a_restarted_worker_is_killed_by_poison_no_more_often_than_others() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    story.at(1000.1, dies("a"), *comes_up("a#2"))
    assert story.at(1000.2, dies("a#2"), *comes_up("a#3")) == ["1 -> a#3 (attempt 3)"]
    assert story.at(1000.3, dies("a#3")) == [
        "1 <- 500 poisoned after 3 attempts; a died, a died, a died; may have run"
    ]


def test_poison_with_nobody_left_to_ask_is_called_exhausted() -> None:
    story = Story("a", "b", "c", try_timeout_s=1.0, replaces_killed=True)
    story.at(1000.0, request(1))
    assert story.at(1003.0)[-1] == (
        "1 <- 503 exhausted after 3 attempts; a timeout, b timeout, c timeout; may have run"
    )


def test_the_number_of_strikes_can_be_set() -> None:
    story = Story("a", "b", strikes=1)
    story.at(1000.0, request(1))
    assert story.at(1000.1, dies("a")) == [
        "1 <- 500 poisoned after 1 attempt; a died; may have run"
    ]


def test_a_worker_is_named_by_its_slot_in_what_the_client_reads() -> None:
    story = Story("a")
    story.at(1000.0, dies("a"), *comes_up("a#2"), request(1))
    story.at(1000.25, empty("a#2"))
    (failed,) = story.refusal().tried
    assert (failed.worker, failed.why, failed.took_s) == ("a", AttemptFailure.EMPTY, 0.25)
    (noted,) = story.failed_attempts()
    assert (noted.worker, noted.attempt, noted.took_s) == (worker_id("a#2"), 1, 0.25)
