"""A request, and its error, wait until its killed process or cancelled lane has ended."""

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import AttemptFailure, Batching
from balancer.router.core.events import (
    ChunkArrived,
    Reconfigured,
    SlotAdded,
    WorkerConnected,
    WorkerLost,
)
from tests.support.core.story import (
    POOL,
    Story,
    answer,
    comes_up,
    dies,
    leaves,
    ready,
    request,
    worker_id,
)
from tests.unit.router.core.steps import answer_in, blocked, successor
from tests.unit.router.core.worker_replies import begins, end

GOES_ON = "1 -> b (attempt 2)"
EXHAUSTED = "1 <- 503 exhausted after 1 attempt; a timeout; may have run"
NO_BUDGET = {"retry_budget": 0.0, "retry_budget_per_worker": 0}
UNCONFIRMED = WorkerLost(worker_id("a"), is_silent=True)

each_fate = pytest.mark.parametrize(
    ("wishes", "limits", "fate"),
    [
        ({}, {}, GOES_ON),
        ({"exclusive": True}, {}, GOES_ON),
        ({"once": True}, {}, EXHAUSTED),
        ({}, {"strikes": 1}, "1 <- 500 poisoned after 1 attempt; a timeout; may have run"),
        ({}, NO_BUDGET, "1 <- 503 retry_budget after 1 attempt; a timeout; may have run"),
    ],
    ids=["retried", "exclusive", "once", "poisoned", "no budget"],
)


def killed_story(wishes=None, **limits) -> Story:
    """The worker a was killed for request 1 at 1010, and has not ended yet. b is idle, and the
    pool is large enough to spare it."""
    story = Story("a", "b", "x", "y", ends_killed=False, **limits)
    story.at(1000.0, request(1, **wishes or {}))
    assert story.at(1010.0) == ["kill a for 1"]
    return story


def cancelled_story(wishes=None, *neighbours, **options) -> Story:
    """Request 1 was cancelled in lane 1 of a at 1010, and has not ended yet. b is idle, and the
    pool is large enough to spare it."""
    story = Story("a", "-b", "-x", "-y", lanes=4, ends_killed=False, **options)
    story.at(1000.0, request(1, **wishes or {}), *neighbours, *successor("b"))
    story.at(1000.0, *successor("x"), *successor("y"))
    assert story.at(1010.0) == ["cancel 1 in a"]
    return story


# --- a killed process -----------------------------------------------------------------------------


@each_fate
def test_a_request_waits_for_the_end_of_its_killed_process(wishes, limits, fate) -> None:
    story = killed_story(wishes, **limits)
    (failed,) = story.failed_attempts()
    assert (failed.why, failed.is_ending) == (AttemptFailure.TIMEOUT, True)
    assert story.at(1015.0) == []
    assert len(story.core.queue) == 0
    assert story.at(1015.0, dies("a")) == [fate]
    assert story.failed_attempts() == []
    assert story.at(1015.0, dies("a")) == []


@pytest.mark.parametrize(
    "events",
    [
        [answer("a")],
        [dies("c")],
        [dies("a#2")],
        comes_up("a#2"),
        [Reconfigured(Limits(), (POOL,))],
    ],
    ids=["its reply", "another slot", "another process", "the next process", "a reload"],
)
def test_nothing_else_ends_the_wait_for_a_killed_process(events) -> None:
    story = killed_story()
    assert story.at(1011.0, *events) == []
    assert story.at(1012.0, dies("a")) == [GOES_ON]


def test_other_requests_are_served_during_the_wait() -> None:
    story = killed_story()
    assert story.at(1011.0, request(2), answer("b")) == ["2 -> b (attempt 1)", "2 <- 200 from b"]


@pytest.mark.parametrize("wishes", [{}, {"once": True}])
@pytest.mark.parametrize("begin", [killed_story, cancelled_story])
def test_the_deadline_ends_the_wait(begin, wishes) -> None:
    story = begin(wishes, deadline_s=11.0)
    assert story.at(1011.0) == ["1 <- 504 deadline after 1 attempt; a timeout; may have run"]
    assert story.at(1011.5, dies("a")) == []


@pytest.mark.parametrize("begin", [killed_story, cancelled_story])
def test_a_request_whose_client_leaves_during_the_wait_does_not_go_on(begin) -> None:
    story = begin()
    assert story.at(1011.0, leaves()) == ["1 forgotten"]
    assert story.at(1011.5, dies("a")) == []


def test_each_request_of_a_batch_waits() -> None:
    story = Story("a", "-b", "-c", batching=Batching.WHOLE, batch_max=2, ends_killed=False)
    story.at(1000.0, request(0), request(1), request(2), answer("a"))
    story.at(1001.0, *comes_up("b"), *comes_up("c"))
    assert story.at(1015.0) == ["kill a for 1, 2"]
    assert story.at(1015.0, dies("a")) == [GOES_ON, "2 -> c (attempt 2)"]


@pytest.mark.parametrize(("exclusive", "fate"), [(False, GOES_ON), (True, EXHAUSTED)])
@pytest.mark.parametrize("begin", [killed_story, cancelled_story])
def test_an_end_that_is_not_confirmed_stops_only_an_exclusive_request(begin, exclusive, fate):
    assert begin({"exclusive": exclusive}).at(1011.0, UNCONFIRMED) == [fate]


# --- a cancelled lane -----------------------------------------------------------------------------


@each_fate
@pytest.mark.parametrize("ends", [answer_in("a", 1), dies("a")], ids=["reply", "death"])
def test_a_request_waits_for_the_end_of_its_cancelled_lane(ends, wishes, limits, fate) -> None:
    story = cancelled_story(wishes, **limits)
    (failed,) = story.failed_attempts()
    assert (failed.why, failed.is_ending) == (AttemptFailure.TIMEOUT, True)
    assert story.at(1011.9) == []
    assert story.at(1011.9, ends) == [fate]


def test_the_end_of_a_cancelled_stream_lets_its_request_go_on() -> None:
    story = Story("a", "-b", lanes=4)
    story.at(1000.0, begins(1), *successor("b"))
    assert story.at(1010.0) == ["cancel 1 in a"]
    ends = ChunkArrived(worker_id("a")._replace(lane=1), end("a").reply)
    assert story.at(1011.0, ends) == [GOES_ON]


def test_each_request_waits_for_its_own_lane() -> None:
    story = Story("a", "-b", lanes=4)
    story.at(1000.0, request(1), request(2, once=True), *successor("b"))
    assert story.at(1010.0) == ["cancel 1 in a", "cancel 2 in a"]
    assert story.at(1010.5, answer_in("a", 2)) == ["2" + EXHAUSTED[1:]]
    assert story.at(1011.0, answer_in("a", 1)) == [GOES_ON]


@each_fate
def test_a_lane_that_ignores_its_cancellation_ends_with_its_process(wishes, limits, fate) -> None:
    story = cancelled_story(wishes, request(2, try_timeout_s=20.0), **limits)
    assert story.at(1012.0) == ["replace a"]
    assert story.at(1015.5, answer_in("a", 2)) == ["2 <- 200 from a"]
    assert story.at(1016.0) == ["kill a for 1"]
    assert story.at(1017.0, dies("a")) == [fate]


def test_the_requests_of_a_blocked_loop_wait_for_the_end_of_its_process() -> None:
    story = Story("a", "-b", lanes=4, ends_killed=False)
    story.at(1000.0, request(1, once=True), request(2), *successor("b"), blocked("a", 1))
    said = story.at(1015.0)
    assert said[-1] == "kill a for 1"
    assert not any(line.startswith(("1 ", "2 ")) for line in said)
    assert story.at(1015.0, dies("a")) == [EXHAUSTED, "2 -> b (attempt 2)"]


@pytest.mark.parametrize(("exclusive", "fate"), [(False, GOES_ON), (True, EXHAUSTED)])
def test_a_lane_of_a_process_that_cannot_be_killed_is_waited_for_during_the_grace(exclusive, fate):
    story = Story("a", "-b", lanes=4, is_ours=False)
    story.at(1000.0, request(1, exclusive=exclusive), *successor("b"))
    assert story.at(1011.999) == ["cancel 1 in a"]
    assert story.at(1012.0) == [fate]


def test_a_lane_that_has_replied_is_not_waited_for_although_its_process_is_to_be_killed() -> None:
    story = Story(ejection_tries=1, ends_killed=False)
    connected = WorkerConnected(worker_id("a"), takes_kill_orders=True)
    story.at(1000.0, SlotAdded("a", POOL, is_ours=False), connected, ready("a", lanes=4))
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["a failing after 1 errors", "cancel 1 in a"]
    assert story.at(1010.1, answer_in("a", 1)) == [EXHAUSTED]
    assert story.at(1012.0) == ["kill a for 1"]
