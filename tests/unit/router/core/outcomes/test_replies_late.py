"""A worker that cannot be killed may answer after its limit, and gets nothing new until then."""

from collections.abc import Callable

import pytest

from balancer.router.core.events import Event
from tests.support.core.story import (
    Story,
    answer,
    empty,
    expired,
    garbled,
    request,
)
from tests.unit.router.core.steps import overdue_story


def test_an_overdue_worker_gets_nothing_new() -> None:
    story = overdue_story("a", "b")
    assert story.at(1001.1, request(2)) == []


def test_a_late_answer_wins_while_the_request_is_tried_elsewhere() -> None:
    story = overdue_story("a", "b")
    assert story.at(1001.5, answer("a", value=b"\x07")) == [
        "1 <- 200 from a after 2 attempts; a timeout"
    ]
    assert story.answer().reply.value == b"\x07"
    assert story.at(1001.6, answer("b")) == ["reply of b to 1 dropped"]


def test_a_late_error_of_the_handler_is_an_answer_too() -> None:
    story = overdue_story("a", "b")
    assert story.at(1001.5, answer("a", status=500)) == [
        "1 <- 500 from a after 2 attempts; a timeout"
    ]


def test_a_late_answer_wins_while_the_request_is_queued() -> None:
    story = Story("a", "b", try_timeout_s=1.0, is_ours=False)
    story.at(1000.0, request(1))
    story.at(1000.5, request(2))
    assert story.at(1001.0) == []
    assert story.at(1001.2, answer("a")) == ["1 <- 200 from a after 1 attempt; a timeout"]
    assert len(story.core.queue) == 0
    assert story.at(1001.3, answer("b")) == ["2 <- 200 from b"]


@pytest.mark.parametrize("reply", [empty, garbled, expired])
def test_a_late_reply_without_an_answer_is_dropped(reply: Callable[[str], Event]) -> None:
    story = overdue_story("a", "b")
    assert story.at(1001.5, reply("a")) == ["reply of a to 1 dropped"]
    assert story.at(1001.6, answer("b")) == ["1 <- 200 from b after 2 attempts; a timeout"]


def test_a_late_reply_after_the_request_is_over_is_dropped() -> None:
    story = overdue_story("a", "b")
    story.at(1001.5, answer("b"))
    assert story.at(1001.6, answer("a")) == ["reply of a to 1 dropped"]


@pytest.mark.parametrize("reply", [answer, empty, garbled])
def test_a_late_reply_frees_its_worker_for_those_who_wait(reply: Callable[[str], Event]) -> None:
    story = overdue_story("a", "b")
    assert story.at(1001.1, request(2)) == []
    assert story.at(1001.5, reply("a"))[-1] == "2 -> a (attempt 1)"
    assert story.at(1001.6, answer("a")) == ["2 <- 200 from a"]


def test_a_request_waits_for_a_worker_that_is_overdue_on_another() -> None:
    story = Story("a", try_timeout_s=1.0, revive_grace_s=0.1, is_ours=False)
    story.at(1000.0, request(1), request(2))
    assert story.at(1001.0) == [
        "1 <- 503 exhausted after 1 attempt; a timeout; may have run",
    ]
    assert story.at(1005.0) == []
    assert story.at(1005.1, answer("a")) == ["reply of a to 1 dropped", "2 -> a (attempt 1)"]
