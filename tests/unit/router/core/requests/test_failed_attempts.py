"""Which workers a request avoids after its failed attempts."""

from collections.abc import Callable

import pytest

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
)


@pytest.mark.parametrize(("reply", "word"), [(empty, "empty"), (garbled, "garbled")])
def test_a_worker_that_gave_no_answer_is_not_asked_again_even_restarted(
    reply: Callable[[str], Event], word: str
) -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1000.1, reply("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, dies("a"), *comes_up("a#2")) == []
    ran = "; may have run" if reply is garbled else ""
    assert story.at(1000.3, reply("b")) == [
        f"1 <- 503 exhausted after 2 attempts; a {word}, b {word}{ran}"
    ]


def test_a_worker_that_timed_out_is_not_asked_again_even_restarted() -> None:
    story = Story("a", "b", try_timeout_s=1.0)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == ["kill a for 1"]
    assert story.at(1001.5, *comes_up("a#2")) == ["1 -> b (attempt 2)"]
    assert story.at(1002.5) == [
        "kill b for 1",
        "1 <- 503 exhausted after 2 attempts; a timeout, b timeout; may have run",
    ]


def test_after_a_death_the_new_incarnation_may_be_asked() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    assert story.at(1000.1, dies("a")) == []
    assert story.at(1000.5, *comes_up("a#2")) == ["1 -> a#2 (attempt 2)"]
    assert story.at(1000.6, answer("a#2")) == ["1 <- 200 from a#2 after 2 attempts; a died"]


def test_after_an_undelivered_try_the_new_incarnation_may_be_asked() -> None:
    story = Story("a")
    story.at(1000.0, request(1, once=True))
    assert story.at(1000.0, undelivered("a")) == []
    assert story.at(1000.5, *comes_up("a#2")) == ["1 -> a#2 (attempt 2)"]


def test_a_worker_that_refused_as_too_late_is_not_asked_again() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1000.1, expired("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, expired("b")) == [
        "1 <- 503 exhausted after 2 attempts; a undelivered, b undelivered"
    ]


def test_a_worker_that_declined_one_request_gets_the_next() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    story.at(1000.1, empty("a"))
    assert story.at(1000.2, request(2)) == ["2 -> a (attempt 1)"]
