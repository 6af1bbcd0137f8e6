"""An exclusive request never runs beside itself, and an application keeps its slow workers."""

from typing import Any

import pytest

from balancer.core.actions import CloseStream
from balancer.core.default_limits import Limits
from balancer.core.events import ChunkArrived, Reconfigured, SlotAdded, WorkerConnected, WorkerLost
from balancer.core.vocabulary import END_STATUS, Outcome, WorkerReply
from tests.support.core.story import (
    POOL,
    Story,
    answer,
    comes_up,
    connects,
    dies,
    leaves,
    ready,
    request,
    worker_id,
)
from tests.unit.core.worker_replies import asks, begins, chunk, closes

APP = {"overtime": True, "keeps_slow_workers": True}
"""With the default times: try_timeout 10 s, hang_kill_after 2 s and deadline 30 s."""


def app_story(*workers: str, **limits: Any) -> Story:
    return Story(*workers, **APP | limits)


def ends(worker: str) -> ChunkArrived:
    return ChunkArrived(worker_id(worker), WorkerReply(Outcome.ANSWER, END_STATUS))


@pytest.mark.parametrize("limits", [APP, {"overtime": True}, {}, APP | {"hedge_after": 1.0}])
def test_an_exclusive_request_goes_to_no_second_worker(limits: dict[str, Any]) -> None:
    story = Story("a", "b", tries_per_hedge=1, **limits)
    story.at(1000.0, request(1, exclusive=True))
    assert [one for one in story.at(1029.0) if one != "replace a"] == []
    assert story.at(1029.5, answer("a")) == ["1 <- 200 from a"]


def test_an_exclusive_request_goes_to_the_next_worker_after_a_death() -> None:
    story = app_story("a", "b")
    story.at(1000.0, request(1, exclusive=True))
    assert story.at(1014.0, dies("a")) == ["1 -> b (attempt 2)"]


def test_an_exclusive_request_ends_when_its_host_falls_silent() -> None:
    story = app_story("a", "b")
    story.at(1000.0, request(1, exclusive=True))
    assert story.at(1002.0, WorkerLost(worker_id("a"), is_silent=True)) == [
        "1 <- 503 exhausted after 1 attempt; a died; may have run"
    ]
    assert "may still run the request" in story.refusal().detail


@pytest.mark.parametrize("once", [False, True])
@pytest.mark.parametrize("deadline_s", [20.0, 30.0, 120.0])
def test_a_worker_that_hangs_is_killed_after_the_deadline(deadline_s: float, once: bool) -> None:
    story = app_story("a", "b", deadline_s=deadline_s)
    story.at(1000.0, request(1, exclusive=True, once=once))
    assert story.at(999.9 + deadline_s) == []
    assert story.at(1001.9 + deadline_s) == [
        "1 <- 504 deadline after 1 attempt; a timeout; may have run"
    ]
    assert "try_timeout above your longest job" in story.refusal().detail
    assert story.at(1002.0 + deadline_s) == ["kill a for 1"]


@pytest.mark.parametrize("exclusive", [False, True])
def test_a_worker_finishes_although_its_client_has_left(exclusive: bool) -> None:
    story = app_story("a")
    story.at(1000.0, request(1, exclusive=exclusive))
    story.at(1005.0, leaves())
    assert story.at(1029.0, answer("a")) == ["reply of a to 1 dropped"]


def test_another_request_goes_to_a_second_worker_and_both_may_finish() -> None:
    story = app_story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    assert story.at(1025.0, answer("a")) == [
        "1 <- 200 from a after 2 attempts; a timeout, b timeout"
    ]
    assert story.at(1035.0, answer("b")) == ["reply of b to 1 dropped"]


def test_the_time_in_the_queue_does_not_count_against_a_worker() -> None:
    story = app_story("a")
    story.at(1000.0, request(1, exclusive=True), request(2, exclusive=True))
    story.at(1025.0, answer("a"))
    assert story.at(1050.0, answer("a")) == [
        "2 <- 504 deadline after 1 attempt; a timeout; may have run",
        "reply of a to 2 dropped",
    ]


def test_slow_answers_eject_no_worker() -> None:
    story = app_story("a", "b", ejection_tries=1)
    story.at(1000.0, request(1))
    story.at(1011.0, answer("b"))
    assert story.at(1014.0, answer("a")) == ["reply of a to 1 dropped"]


def test_a_slow_exclusive_request_does_not_delay_the_failover_of_others() -> None:
    story = app_story("a", "b")
    story.at(1000.0, request(1, exclusive=True))
    story.at(1020.0, answer("a"), request(2))
    assert story.at(1030.0) == ["2 -> b (attempt 2)"]


def test_a_new_configuration_does_not_shorten_the_time_of_an_open_request() -> None:
    story = app_story("a", deadline_s=100.0)
    story.at(1000.0, request(1, exclusive=True), request(2, exclusive=True))
    story.at(1001.0, Reconfigured(Limits(**APP, deadline_s=20.0), (POOL,)), answer("a"))
    assert story.at(1099.0, answer("a")) == ["2 <- 200 from a"]


def test_a_worker_finishes_beside_its_successor() -> None:
    story = app_story("a")
    story.at(1000.0, request(1, exclusive=True))
    story.at(1001.0, connects("a#2", beside_older=True), ready("a#2"), leaves())
    assert story.at(1029.0, answer("a")) == ["reply of a to 1 dropped", "a released"]


def test_a_call_with_its_own_try_timeout_has_the_usual_limits() -> None:
    story = app_story("a", "-b")
    story.at(1000.0, request(1, try_timeout_s=3.0))
    story.at(1001.0, *comes_up("b"))
    assert story.at(1005.0) == ["1 -> b (attempt 2)", "kill a for 1"]


def test_a_worker_may_still_be_busy_for_an_earlier_balancer() -> None:
    story = app_story("-a")
    story.at(1000.0, connects("a"))
    assert story.at(1031.9) == []
    assert story.at(1032.0) == ["kill a"]


def test_a_supervisor_is_told_the_whole_time_of_its_worker() -> None:
    story = app_story()
    connected = WorkerConnected(worker_id("a"), has_supervisor=True)
    story.at(1000.0, SlotAdded("a", POOL, is_ours=False), connected, request(1))
    story.at(1020.0, ready("a"))
    [forward] = story.actions
    assert forward.remaining_s == 30.0


def test_a_part_of_a_stream_has_until_the_deadline() -> None:
    story = app_story("a", "b")
    story.at(1000.0, begins(1), chunk("a"), asks(2))
    assert story.at(1029.0, chunk("a"), asks(3)) == [
        "2 <- 206 from a",
        "3 -> a for its next chunk",
    ]
    assert story.at(1030.0, ends("a"), request(4))[-1] == "4 -> a (attempt 1)"
    assert story.at(1040.0) == ["4 -> b (attempt 2)"]


@pytest.mark.parametrize(
    ("last", "expected"), [((ends("a"),), []), ((), ["kill a for 1"])], ids=["ends", "hangs"]
)
def test_the_end_of_a_stream_has_until_the_deadline(last: tuple, expected: list[str]) -> None:
    story = app_story("a")
    story.at(1000.0, begins(1), chunk("a"))
    story.at(1050.0, closes())
    assert story.actions == [CloseStream(worker_id("a"), 30.0)]
    assert story.at(1081.9, *last) == []
    assert story.at(1082.0) == expected


def test_long_work_before_a_call_keeps_the_longer_limit_of_later_views() -> None:
    """The pool would forget its first job of 12 s at 4612."""
    story = app_story("a", "b", deadline_s=100.0)
    assert story.at(1000.0, request(1)) == ["1 -> a (attempt 1)"]
    story.at(1012.0, answer("a"), answer("b"))
    assert story.at(4000.0, request(2)) == ["2 -> b (attempt 1)"]
    story.at(4012.0, request(3, outer=2), answer("a"), answer("b"))
    assert story.at(5000.0, request(4)) == ["4 -> b (attempt 1)"]
    assert story.at(5023.0) == []
    assert story.at(5025.0) == ["4 -> a (attempt 2)"]
