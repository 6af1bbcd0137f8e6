"""The ``try_timeout`` of a task is one of the limits of an attempt."""

import pytest

from balancer.protocol.vocabulary import CHUNK_STATUS, Batching, Outcome, WorkerReply
from balancer.router.core.events import (
    ChunkArrived,
    ChunkAsked,
    RequestsArrived,
    SlotAdded,
    WorkerConnected,
    WorkerReady,
)
from tests.support.core.story import POOL, START, Story, answer, connects, dies, request, worker_id


def comes_up(worker, batching=Batching.NONE, **timeouts_s):
    return connects(worker), WorkerReady(worker_id(worker), batching, timeouts_s)


def story_with(timeout_s, **limits):
    story = Story("-a", **limits)
    story.at(START, *comes_up("a", slow=timeout_s))
    return story


def test_the_worker_is_killed_at_the_limit_and_its_replacement_gets_the_request():
    story = story_with(2.0, retry_budget=0.0, retry_budget_per_worker=0)
    story.at(START, request(1, route="img/slow"))
    assert story.actions[0].remaining_s == 2
    assert story.at(START + 1.999) == []
    assert story.at(START + 2) == ["kill a for 1"]
    assert story.at(START + 3, *comes_up("a#2", slow=2.0)) == ["1 -> a#2 (attempt 2)"]
    assert story.at(START + 4, answer("a#2")) == ["1 <- 200 from a#2 after 2 attempts; a timeout"]


def test_the_limit_holds_for_a_request_that_follows_a_quick_one():
    story = story_with(2.0)
    story.at(START, request(1, route="slow"))
    story.at(START + 1, answer("a"), request(2, route="slow"))
    assert story.at(START + 2.999) == []
    assert story.at(START + 3) == ["kill a for 2"]


def test_the_error_names_the_limit():
    story = story_with(2.0, strikes=1)
    story.at(START, request(1, route="slow"))
    story.at(START + 2)
    assert story.refusal().detail.startswith("a took longer than @task(try_timeout=2): raise")


def test_the_error_also_names_a_worker_that_has_passed_the_clusters_limit():
    story = Story(pools={"x": "b", "y": "-a"}, try_timeout_s=3.0, strikes=2)
    story.at(START, *comes_up("a", slow=2.0), request(1, route="slow"))
    story.at(START + 5)
    assert "b took longer than try_timeout: " in story.refusal().detail
    assert "a took longer than @task(try_timeout=2): " in story.refusal().detail


def test_a_crash_just_before_the_limit_is_not_blamed_on_it():
    story = story_with(2.0, strikes=1)
    story.at(START, request(1, route="slow"))
    story.at(START + 1.999, dies("a"))
    assert "try_timeout" not in story.refusal().detail


def test_another_method_has_the_limit_of_the_cluster():
    story = story_with(2.0)
    story.at(START, request(1, route="slow"))
    story.at(START + 1, answer("a"), request(2, route="other"))
    assert story.at(START + 10.9) == []


@pytest.mark.parametrize("has_default_limit", [False, True])
def test_a_longer_limit_does_not_extend_that_of_the_cluster(has_default_limit):
    story = story_with(20.0, has_default_limit=has_default_limit)
    story.at(START, request(1, route="slow"))
    assert story.at(START + 10)[0] == "kill a for 1"


def test_no_timeout_of_a_call_extends_the_limit():
    story = story_with(20.0, has_default_limit=True, strikes=1)
    story.at(START, request(1, route="slow", timeout_s=60.0))
    assert story.at(START + 19.999) == []
    assert story.at(START + 20) == [
        "kill a for 1",
        "1 <- 500 poisoned after 1 attempt; a timeout; may have run",
    ]


def test_each_chunk_of_a_stream_has_the_limit():
    story = story_with(2.0)
    story.at(START, request(1, route="slow", stream="s"))
    story.at(START + 1, ChunkArrived(worker_id("a"), WorkerReply(Outcome.ANSWER, CHUNK_STATUS)))
    assert story.at(START + 5, ChunkAsked(request(2), "s")) == ["2 -> a for its next chunk"]
    assert story.at(START + 6.999) == []
    assert story.at(START + 7)[0] == "kill a for 2"


def test_a_task_with_a_limit_shares_no_batch():
    story = Story("-a", batch_max=8)
    story.at(START, *comes_up("a", Batching.EACH, slow=2.0))
    story.know(1e-6)
    routes = enumerate(["slow", "other", "other", "slow"], 1)
    arrivals = RequestsArrived(tuple(request(number, route=route) for number, route in routes))
    assert story.at(START, arrivals) == ["1 -> a (attempt 1)"]
    assert story.at(START, answer("a"))[-1] == "2, 3 -> a together"


def remote_story(timeouts_s, **limits):
    story = Story(**limits)
    worker = worker_id("a")
    story.at(START, SlotAdded("a", POOL, is_ours=False))
    story.at(START, WorkerConnected(worker, has_supervisor=True, takes_kill_orders=True))
    story.at(START, WorkerReady(worker, task_timeouts_s=timeouts_s))
    return story


def test_a_remote_worker_is_killed_at_the_limit_and_its_supervisor_is_told_no_later_one():
    story = remote_story({"": 2.0}, has_default_limit=True, strikes=1)
    story.at(START, request(1))
    assert story.actions[0].remaining_s == 2
    assert story.at(START + 2) == [
        "kill a for 1",
        "1 <- 500 poisoned after 1 attempt; a timeout; may have run",
    ]


def test_a_missed_deadline_names_the_limit_of_the_task_that_has_used_up_the_time():
    story = story_with(2.0, deadline_s=3.0, try_timeout_s=2.5)
    story.at(START, request(1, route="img/slow"))
    story.at(START + 2)
    story.at(START + 2.1, *comes_up("a#2", slow=2.0))
    assert any("1 <- 504" in line for line in story.at(START + 3))
    assert story.refusal().detail.startswith("a took longer than @task(try_timeout=2)")
