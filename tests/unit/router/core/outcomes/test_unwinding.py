"""A killed run may unwind only if the kill ends each of its requests."""

import pytest

from balancer.protocol.vocabulary import Batching, RequestId
from balancer.router.core.actions import Kill
from balancer.router.core.events import RequestCancelled, WorkerReady
from balancer.router.core.pools.functions import Functions
from tests.support.core.story import (
    POOL,
    Story,
    answer,
    connects,
    done,
    empty,
    leaves,
    request,
    worker_id,
)
from tests.unit.router.core.steps import blocked
from tests.unit.router.core.worker_replies import asks, begins, chunk, closes

CANCELS = RequestCancelled(RequestId(1))
WITHDRAWS = RequestCancelled(RequestId(1), stops_work=False)


def unwinds(story: Story, until: float, *events) -> list[bool]:
    """Return for each kill up to this instant whether its run may unwind."""
    story.at(until, *events)
    return [action.may_unwind for action in story.actions if isinstance(action, Kill)]


def hedged_story(**options) -> Story:
    """Request 1 runs in a since 1000, and in b since 1001."""
    story = Story("a", "b", hedge_after=1.0, tries_per_hedge=1, **options)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == ["1 -> b beside a (attempt 2)"]
    return story


@pytest.mark.parametrize(
    ("wishes", "limits", "expected"),
    [
        ({}, {}, [False, False, True]),
        ({"exclusive": True}, {}, [False, False, True]),
        ({"once": True}, {}, [True]),
        ({}, {"strikes": 2}, [False, True]),
        ({}, {"strikes": 9}, [False, False, True]),
        ({}, {"retry_budget": 0.0, "retry_budget_per_worker": 0}, [True]),
    ],
)
def test_only_the_last_attempt_unwinds(wishes, limits, expected):
    story = Story("a", "b", "c", try_timeout_s=1.0, replaces_killed=True, **limits)
    story.at(1000.0, request(1, **wishes))
    assert unwinds(story, 1020.0) == expected


@pytest.mark.parametrize(
    ("once", "strikes", "retries", "expected"),
    [
        (False, 3, None, [False, False]),
        (True, 3, None, [True]),
        (False, 2, None, [False, True]),
        (False, 3, {"": 1}, [False, True]),
        (False, 3, {"other": 0}, [False, False]),
    ],
)
def test_at_the_limit_of_a_task_only_the_last_run_unwinds(once, strikes, retries, expected):
    def comes_up(name):
        ready = WorkerReady(worker_id(name), task_timeouts_s={"": 1.0}, task_retries=retries)
        return connects(name), ready

    story = Story("-a", "-b", strikes=strikes)
    story.at(1000.0, *comes_up("a"), *comes_up("b"), request(1, once=once))
    assert unwinds(story, 1001.2, *comes_up("a#2")) + unwinds(story, 1002.5) == expected


def test_a_cancelled_run_unwinds():
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert unwinds(story, 1001.0, CANCELS) == [True]


@pytest.mark.parametrize(
    ("timeout_s", "expected"), [(10.0, True), (9.91, True), (9.89, False), (1.0, False)]
)
def test_a_run_unwinds_only_if_its_deadline_has_just_passed(timeout_s, expected):
    story = Story("a", "b")
    story.at(1000.0, request(1, timeout_s=timeout_s))
    assert unwinds(story, 1010.0) == [expected]


@pytest.mark.parametrize("event", [leaves(), WITHDRAWS], ids=["left", "withdrawn"])
@pytest.mark.parametrize("at", [1001.0, 1009.99])
def test_a_run_whose_caller_has_gone_does_not_unwind(event, at):
    story = Story("a")
    story.at(1000.0, request(1, once=True))
    story.at(at, event)
    assert unwinds(story, 1010.0) == [False]


@pytest.mark.parametrize(
    "reply",
    [answer("a"), answer("b"), answer("b", status=500), done("b")],
    ids=["first run", "second run", "error", "no return value"],
)
def test_a_hedged_run_does_not_unwind_once_the_other_has_answered(reply):
    story = hedged_story()
    story.at(1002.0, reply)
    assert unwinds(story, 1020.0) == [False]


@pytest.mark.parametrize("retries", [None, {"": 1}])
def test_a_hedged_run_does_not_unwind_while_the_other_goes_on(retries):
    story = hedged_story()
    story.core.pools.named(POOL).functions = Functions(retries=retries)
    assert unwinds(story, 1020.0) == [False, True]


def test_a_hedged_run_unwinds_if_the_other_has_only_declined():
    story = hedged_story()
    story.at(1002.0, empty("b"))
    assert unwinds(story, 1020.0) == [True]


def test_a_run_does_not_unwind_after_the_late_answer_of_a_worker_that_cannot_be_killed():
    story = Story("a", "b")
    story.core.pools.find(worker_id("a")).is_ours = False
    story.at(1000.0, request(1))
    assert story.at(1011.0, answer("a"))[-1].startswith("1 <- 200 from a after 2 attempts")
    assert unwinds(story, 1020.0) == [False]


def test_an_answer_does_not_concern_the_next_request_of_an_earlier_worker():
    story = Story("a", "b")
    story.at(1000.0, request(1), empty("a"))
    assert story.at(1001.0, request(2, once=True), answer("b"))[0] == "2 -> a (attempt 1)"
    assert unwinds(story, 1020.0) == [True]


def test_an_abandoned_run_does_not_concern_the_next_run_of_its_worker():
    story = Story("a")
    story.at(1000.0, request(1), leaves(), answer("a"), request(2))
    assert unwinds(story, 1010.0) == [True]


@pytest.mark.parametrize(
    ("timeouts_s", "events", "expected"),
    [
        ((10.0, 10.0), (), True),
        ((10.0, 30.0), (), False),
        ((5.0, 10.0), (), False),
        ((10.0, 10.0), (CANCELS,), False),
    ],
    ids=["both end", "one runs again", "one has ended earlier", "one was cancelled"],
)
def test_a_batch_unwinds_only_if_the_kill_ends_all_its_requests(timeouts_s, events, expected):
    story = Story("a", batching=Batching.WHOLE, batch_max=2)
    first, second = timeouts_s
    story.at(1000.0, request(0), request(1, timeout_s=first), request(2, timeout_s=second))
    assert story.at(1000.0, answer("a"))[-1] == "1, 2 -> a together"
    story.at(1001.0, *events)
    assert unwinds(story, 1010.0) == [expected]


@pytest.mark.parametrize(("event", "expected"), [(asks(2), True), (closes(), False)])
def test_a_stream_unwinds_in_a_chunk_but_not_while_it_is_closed(event, expected):
    story = Story("a")
    story.at(1000.0, begins(1), chunk("a"), event)
    assert unwinds(story, 1010.0) == [expected]


def test_a_process_with_lanes_never_unwinds():
    story = Story("a", lanes=4)
    story.at(1000.0, request(1, once=True), blocked("a", 1))
    assert unwinds(story, 1010.0) == [False]
