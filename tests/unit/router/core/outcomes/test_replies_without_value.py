"""A handler that returns nothing: its work is done, or the request was not its own."""

from dataclasses import replace

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.router.core.events import Reconfigured, SlotAdded, SlotRetired
from tests.support.core.story import Story, answer, comes_up, done, empty, garbled, nothing, request


def test_work_that_returns_nothing_runs_once_and_is_answered_with_nil() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1000.1, done("a")) == ["1 <- 200 from a"]
    assert story.answer().reply.value == b"\xc0"


def test_other_handlers_are_asked_after_work_that_is_done() -> None:
    story = Story(pools={"mails": "a b", "log": "c"})
    story.at(1000.0, request(1))
    assert story.at(1000.1, done("a")) == ["1 -> c (attempt 2)"]
    assert story.at(1000.2, empty("c")) == ["1 <- 200 from a after 2 attempts; a empty, c empty"]


def with_settings(story: Story, **settings: PoolSettings) -> Story:
    story.at(1000.0, Reconfigured(Limits(), tuple(settings), settings))
    return story


@pytest.mark.parametrize("once", [False, True])
def test_of_pools_that_share_the_requests_only_one_does_the_work(once: bool) -> None:
    pools = {"old": "a", "new": "b", "log": "c"}
    weights = {"old": PoolSettings(weight=95), "new": PoolSettings(weight=5)}
    story = with_settings(Story(pools=pools), **weights, log=PoolSettings())
    story.at(1000.0, request(1, once=once))
    assert story.at(1000.1, done("a")) == ["1 -> c (attempt 2)"]


def test_work_done_by_an_overflow_pool_is_not_repeated_by_the_full_pool() -> None:
    overflow = {"small": PoolSettings(overflow="big"), "big": PoolSettings()}
    story = with_settings(Story(pools={"small": "a", "big": "b"}), **overflow)
    assert len(story.at(1000.0, request(1), request(2))) == 2
    assert story.at(1000.1, done("b")) == ["2 <- 200 from b"]
    assert story.at(1000.2, done("a")) == ["1 <- 200 from a"]


def test_work_done_by_an_overflow_pool_is_not_repeated_by_pools_with_weights() -> None:
    weights = {"old": PoolSettings(weight=1, overflow="big"), "new": PoolSettings(weight=1)}
    pools = {"old": "a", "new": "b", "big": "c"}
    story = with_settings(Story(pools=pools), **weights, big=PoolSettings(routes=("big",)))
    assert len(story.at(1000.0, request(1), request(2), request(3))) == 3
    assert story.at(1000.1, done("c")) == ["3 <- 200 from c"]


def test_late_work_is_answered_though_a_pool_that_shares_the_requests_does_it_again() -> None:
    weights = {"old": PoolSettings(weight=1), "new": PoolSettings(weight=1)}
    limits = Limits(try_timeout_s=10.0)
    story = Story(pools={"old": "a", "new": "b"}, is_ours=False)
    story.at(1000.0, Reconfigured(limits, tuple(weights), weights), request(1))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    assert "1 <- 200 from a after 2 attempts; a timeout" in story.at(1011.0, done("a"))


def test_work_that_is_done_late_is_answered_though_a_second_copy_does_it_again() -> None:
    story = Story("a", "b", is_ours=False)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    assert story.at(1015.0, done("a")) == ["1 <- 200 from a after 2 attempts; a timeout"]


def test_work_that_is_done_is_answered_though_a_second_copy_is_overdue_with_it() -> None:
    story = Story("a", "b", "-c", is_ours=False, revive_grace_s=9.0)
    story.at(1000.0, request(1))
    assert story.at(1022.5) == ["1 -> b (attempt 2)"]
    assert story.at(1025.0, done("a")) == ["1 <- 200 from a after 2 attempts; a timeout, b timeout"]


def test_another_handler_that_runs_is_waited_for_after_work_that_is_done() -> None:
    story = Story(pools={"x": "a", "y": "b"}, is_ours=False)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    assert story.at(1015.0, done("a")) == ["reply of a to 1 dropped"]
    assert story.at(1016.0, empty("b")) == ["1 <- 200 from a after 2 attempts; a timeout, b empty"]


def test_a_retired_worker_of_another_handler_is_waited_for_after_work_that_is_done() -> None:
    story = Story(pools={"x": "a", "y": "b"}, is_ours=False)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    assert story.at(1011.0, SlotRetired("b"), done("a")) == ["reply of a to 1 dropped"]
    assert story.at(1012.0, answer("b"))[0] == "1 <- 200 from b after 2 attempts; a timeout"


def test_after_work_that_is_done_another_handler_that_is_starting_is_waited_for() -> None:
    story = Story(pools={"mails": "a", "log": "-b"})
    assert story.at(1000.0, request(1), done("a")) == ["1 -> a (attempt 1)"]
    assert story.at(1008.0) == []
    assert story.at(1009.0, *comes_up("b")) == ["1 -> b (attempt 2)"]
    assert story.at(1009.1, answer("b")) == ["1 <- 200 from b after 2 attempts; a empty"]


def test_a_once_request_that_another_handler_has_not_answered_in_time_is_an_error() -> None:
    story = Story(pools={"mails": "a", "log": ""}, try_timeout_s=1.0)
    story.at(1000.0, SlotAdded("x", "log", is_ours=False), *comes_up("x"))
    story.at(1000.0, request(1, once=True), empty("a"))
    assert story.at(1001.0) == [
        "1 <- 503 exhausted after 2 attempts; a empty, x timeout; may have run"
    ]


def test_a_suspect_whose_work_is_done_still_asks_a_worker_that_has_come_back() -> None:
    story = Story(pools={"x": "a -c -d", "y": "b"}, try_timeout_s=1.0)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == ["kill a for 1", "1 -> b (attempt 2)"]
    assert story.at(1001.1, done("b")) == []
    assert story.at(1001.5, *comes_up("a#2"), *comes_up("c")) == ["1 -> c (attempt 3)"]


def test_a_second_copy_that_fails_does_not_undo_work_that_is_done() -> None:
    story = Story(pools={"mails": "a b", "log": "c"}, is_ours=False)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    assert story.at(1011.0, done("a")) == ["reply of a to 1 dropped"]
    assert story.at(1011.1, garbled("b")) == ["1 -> c (attempt 3)"]
    assert story.at(1011.2, empty("c")) == [
        "1 <- 200 from a after 3 attempts; a timeout, b garbled, c empty"
    ]


def test_a_handler_that_fails_after_work_that_is_done_is_an_error() -> None:
    story = Story(pools={"log": "a", "work": "b"})
    story.at(1000.0, request(1))
    story.at(1000.1, done("a"))
    assert story.at(1000.2, garbled("b")) == [
        "1 <- 503 exhausted after 2 attempts; a empty, b garbled; may have run"
    ]


def test_none_of_a_handler_that_returns_values_means_not_mine_and_says_so() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1000.1, nothing("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, nothing("b")) == [
        "1 <- 503 exhausted after 2 attempts; a empty, b empty; may have run"
    ]
    assert "b returned None or an empty text, which declines the request" in story.refusal().detail


def test_a_once_request_runs_in_one_copy_of_a_handler() -> None:
    story = Story(pools={"x": "a b", "y": "c"})
    story.at(1000.0, request(1, once=True))
    assert story.at(1000.1, nothing("a")) == ["1 -> c (attempt 2)"]


def test_a_once_request_that_was_declined_goes_to_the_next_copy() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1, once=True))
    assert story.at(1000.1, empty("a")) == ["1 -> b (attempt 2)"]


NIL, TEXT, CHUNK, OTHER_CHUNK = b"", b"\xa0", b"\x92\x92\x01\xc0\x80", b"\x92\x92\xc0\x02\x80"


def after_empty_results(*values: bytes) -> Story:
    """Return the story of a request to which one pool after another has given these results."""
    slots = "abc"[: len(values)]
    story = Story(pools={slot: slot for slot in slots})
    story.at(1000.0, request(1))
    for slot, value in zip(slots, values, strict=True):
        story.at(1000.1, replace(done(slot), reply=WorkerReply(Outcome.DONE, 200, value)))
    return story


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([TEXT], TEXT),
        ([TEXT, NIL], TEXT),
        ([NIL, TEXT], TEXT),
        ([b"\xc0", TEXT, b"\xc4\0"], TEXT),
        ([NIL, b"\xc0"], b"\xc0"),
        ([TEXT, CHUNK], CHUNK),
        ([CHUNK, NIL], CHUNK),
        ([NIL, CHUNK, CHUNK], CHUNK),
    ],
)
def test_the_first_empty_result_is_the_answer_unless_a_later_pool_has_more(
    values: list[bytes], expected: bytes
) -> None:
    assert after_empty_results(*values).answer().reply.value == expected


def test_chunks_that_each_lack_a_result_of_the_other_are_an_error() -> None:
    assert after_empty_results(CHUNK, OTHER_CHUNK, NIL).refusal().reason == "exhausted"
