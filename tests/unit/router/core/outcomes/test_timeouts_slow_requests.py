"""An exclusive request never runs beside itself, and a slow request has its whole limit."""

import pytest

from balancer.protocol.default_limits import Limits
from balancer.router.core.actions import CloseStream
from balancer.router.core.events import Reconfigured, SlotAdded, WorkerConnected, WorkerLost
from tests.support.core.story import (
    POOL,
    Story,
    answer,
    connects,
    dies,
    leaves,
    ready,
    request,
    worker_id,
)
from tests.unit.router.core.worker_replies import begins, chunk, closes


def test_an_exclusive_request_is_not_hedged() -> None:
    story = Story("a", "b", tries_per_hedge=1, hedge_after=1.0)
    story.at(1000.0, request(1, exclusive=True))
    assert story.at(1009.5, answer("a")) == ["1 <- 200 from a"]


def test_an_exclusive_request_goes_to_the_next_worker_after_a_death() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1, exclusive=True))
    assert story.at(1004.0, dies("a")) == ["1 -> b (attempt 2)"]


def test_an_exclusive_request_ends_when_its_host_falls_silent() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1, exclusive=True))
    assert story.at(1002.0, WorkerLost(worker_id("a"), is_silent=True)) == [
        "1 <- 503 exhausted after 1 attempt; a died; may have run"
    ]
    assert "may still run the request" in story.refusal().detail


def test_an_exclusive_request_ends_at_the_limit_of_a_worker_that_cannot_be_killed() -> None:
    story = Story("a", "b", is_ours=False)
    story.at(1000.0, request(1, exclusive=True))
    assert story.at(1010.0) == ["1 <- 503 exhausted after 1 attempt; a timeout; may have run"]
    assert "may still run the request" in story.refusal().detail


@pytest.mark.parametrize("once", [False, True])
@pytest.mark.parametrize("timeout_s", [20.0, 120.0])
def test_a_hang_that_may_use_its_whole_timeout_ends_in_a_504(timeout_s: float, once: bool) -> None:
    story = Story("a", "b", has_default_limit=True)
    story.at(1000.0, request(1, timeout_s=timeout_s, once=once))
    assert story.at(999.9 + timeout_s) == []
    assert story.at(1000.0 + timeout_s) == [
        "1 <- 504 deadline after 1 attempt; a timeout; may have run",
        "kill a for 1",
    ]
    assert "try_timeout" in story.refusal().detail


@pytest.mark.parametrize("exclusive", [False, True])
def test_a_worker_finishes_although_its_client_has_left(exclusive: bool) -> None:
    story = Story("a")
    story.at(1000.0, request(1, exclusive=exclusive))
    story.at(1005.0, leaves())
    assert story.at(1009.9, answer("a")) == ["reply of a to 1 dropped"]


def test_the_time_in_the_queue_does_not_count_against_a_worker() -> None:
    story = Story("a", try_timeout_s=30.0)
    story.at(1000.0, request(1, exclusive=True), request(2, exclusive=True))
    story.at(1025.0, answer("a"))
    assert story.at(1050.0, answer("a")) == [
        "2 <- 504 deadline after 1 attempt; a timeout; may have run",
        "reply of a to 2 dropped",
    ]


def test_a_new_configuration_does_not_shorten_the_time_of_an_open_request() -> None:
    story = Story("a", deadline_s=100.0, try_timeout_s=100.0)
    story.at(1000.0, request(1, exclusive=True), request(2, exclusive=True))
    story.at(
        1001.0, Reconfigured(Limits(try_timeout_s=100.0, deadline_s=20.0), (POOL,)), answer("a")
    )
    assert story.at(1099.0, answer("a")) == ["2 <- 200 from a"]


def test_a_worker_finishes_beside_its_successor() -> None:
    story = Story("a")
    story.at(1000.0, request(1, exclusive=True))
    story.at(1001.0, connects("a#2", beside_older=True), ready("a#2"), leaves())
    assert story.at(1009.9, answer("a")) == ["reply of a to 1 dropped", "a released"]


def test_a_supervisor_is_told_the_whole_time_of_its_worker() -> None:
    story = Story(try_timeout_s=30.0)
    connected = WorkerConnected(worker_id("a"), has_supervisor=True)
    story.at(1000.0, SlotAdded("a", POOL, is_ours=False), connected, request(1))
    story.at(1020.0, ready("a"))
    [forward] = story.actions
    assert forward.remaining_s == 30.0


def test_a_worker_is_told_its_limit_for_the_end_of_a_stream() -> None:
    story = Story("a")
    story.at(1000.0, begins(1), chunk("a"))
    story.at(1050.0, closes())
    assert story.actions == [CloseStream(worker_id("a"), 10.0)]


@pytest.mark.parametrize(("own_s", "closing_s"), [(25.0, 25.0), (2.0, 10.0)])
def test_a_stream_that_is_closed_during_a_step_keeps_its_longer_limit(own_s, closing_s) -> None:
    story = Story("a")
    story.at(1000.0, begins(1, try_timeout_s=own_s), chunk("a"))
    story.at(1001.0, closes())
    assert story.actions == [CloseStream(worker_id("a"), closing_s)]
    assert story.at(1000.9 + closing_s) == []
    assert "kill a" in " ".join(story.at(1001.1 + closing_s))
