"""A cancelled request gets no reply, no further worker, and no worker that works only for it."""

import pytest

from balancer.protocol.vocabulary import Batching, Outcome, RequestId
from balancer.router.core.events import RequestCancelled
from tests.support.core.story import (
    Story,
    answer,
    comes_up,
    connects,
    dies,
    ready,
    replies,
    request,
    worker_id,
)


def cancels(number: int) -> RequestCancelled:
    return RequestCancelled(RequestId(number))


def test_a_waiting_request_is_only_removed() -> None:
    story = Story("a")
    story.at(1000.0, request(1), request(2), request(3))
    assert story.at(1001.0, cancels(2)) == ["2 forgotten"]
    assert story.at(1002.0, answer("a")) == ["1 <- 200 from a", "3 -> a (attempt 1)"]
    assert story.core.open_requests == 1


def test_the_worker_of_a_running_request_is_killed_and_no_other_gets_the_request() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1001.0, cancels(1)) == ["1 forgotten", "kill a for 1 without need"]
    assert story.failed_attempts() == []
    assert story.core.open_requests == 0
    assert story.at(1001.1, dies("a")) == []
    assert story.at(1002.0, *comes_up("a#2"), request(2)) == ["2 -> b (attempt 1)"]


def test_what_waits_goes_to_the_process_that_replaces_the_killed_one() -> None:
    story = Story("a")
    story.at(1000.0, request(1), request(2))
    assert story.at(1001.0, cancels(1)) == ["1 forgotten", "kill a for 1 without need"]
    assert story.at(1002.0, *comes_up("a#2")) == ["2 -> a#2 (attempt 1)"]


@pytest.mark.parametrize("end", [answer("a"), dies("a")])
def test_a_cancellation_that_comes_too_late_changes_nothing(end) -> None:
    story = Story("a", strikes=1)
    story.at(1000.0, request(1))
    story.at(1001.0, end)
    assert story.at(1001.0, cancels(1), cancels(7)) == []


def test_a_worker_is_not_killed_for_one_request_of_its_batch() -> None:
    story = Story("a", batching=Batching.WHOLE, batch_max=4)
    story.at(1000.0, request(1), request(2), request(3))
    assert story.at(1001.0, answer("a")) == ["1 <- 200 from a", "2, 3 -> a together"]
    assert story.at(1002.0, cancels(2)) == ["2 forgotten"]
    assert story.at(1003.0, replies("a", Outcome.ANSWER, Outcome.ANSWER)) == [
        "reply of a to 2 dropped",
        "3 <- 200 from a",
    ]


def test_both_workers_of_a_hedged_request_are_killed() -> None:
    story = Story("a", "b", "c", hedge_after=1.0, tries_per_hedge=1)
    story.at(1000.0, request(1))
    assert story.at(1002.0) == ["1 -> b beside a (attempt 2)"]
    assert story.at(1003.0, cancels(1)) == [
        "1 forgotten",
        "kill a for 1 without need",
        "kill b for 1 without need",
    ]


def test_a_request_that_waits_for_its_killed_worker_costs_no_second_kill() -> None:
    story = Story("a", "b", ends_killed=False)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["kill a for 1"]
    assert story.at(1010.1, cancels(1)) == ["1 forgotten"]
    assert story.at(1010.2, dies("a")) == []


def test_a_worker_that_finishes_beside_its_slot_is_killed() -> None:
    """Its successor has taken the slot and may be busy with something else."""
    story = Story("a")
    story.at(1000.0, request(1))
    story.at(1008.0, connects("a#2", beside_older=True), ready("a#2"))
    assert story.at(1009.0, cancels(1)) == ["1 forgotten", "kill a for 1 without need"]


def test_a_worker_that_the_launcher_cannot_kill_finishes() -> None:
    story = Story("a")
    story.core.pools.find(worker_id("a")).is_ours = False
    story.at(1000.0, request(1))
    assert story.at(1001.0, cancels(1)) == ["1 forgotten"]
    assert story.at(1002.0, answer("a")) == ["reply of a to 1 dropped"]


def test_a_cancelled_request_marked_once_may_be_sent_again_only_if_it_had_not_begun() -> None:
    story = Story("a")
    story.at(1000.0, request(1, once=True, id="running"), request(2, once=True, id="waiting"))
    story.at(1001.0, cancels(1), cancels(2))
    assert story.at(1002.0, request(3, once=True, id="running")) == [
        "3 <- 409 duplicate; may have run"
    ]
    assert story.at(1002.0, request(4, once=True, id="waiting")) == []
    assert story.core.open_requests == 1


def test_a_withdrawn_request_leaves_its_worker_alive() -> None:
    story = Story("a")
    story.at(1000.0, request(1), request(2))
    assert story.at(1001.0, RequestCancelled(RequestId(1), stops_work=False)) == ["1 forgotten"]
    assert "2 -> a (attempt 1)" in story.at(1002.0, answer("a"))
