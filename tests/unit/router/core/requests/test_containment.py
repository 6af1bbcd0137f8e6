"""A suspect waits behind the others, and gets a worker only while its pool can spare one."""

import pytest

from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import Batching
from balancer.router.core.events import EndpointsLoading, SlotAdded, SlotRemoved, WorkerLost
from balancer.router.core.requests.containment import can_spare
from balancer.router.core.requests.fair_order import SHARE
from tests.support.core.story import (
    POOL,
    START,
    Story,
    answer,
    comes_up,
    connects,
    crashes,
    dies,
    forwarded_to,
    leaves,
    ready,
    request,
    worker_id,
)

# --- which requests are suspects ---------------------------------------------------------------


@pytest.mark.parametrize(
    "loss",
    [crashes("a"), WorkerLost(worker_id("a"), is_over_memory=True)],
    ids=["crash", "memory limit"],
)
def test_after_a_crash_the_request_leaves_the_other_worker_to_healthy_requests(loss):
    story = Story("a", "b")
    assert story.at(START, request(1), loss) == ["1 -> a (attempt 1)"]
    assert story.at(START + 1, request(2), answer("b")) == ["2 -> b (attempt 1)", "2 <- 200 from b"]
    assert story.at(START + 7, connects("a#2")) == []
    assert story.at(START + 8, ready("a#2")) == ["1 -> b (attempt 2)"]


def test_after_a_timeout_the_request_waits_for_the_replacement():
    story = Story("a", "b", try_timeout_s=1.0)
    story.at(START, request(1))
    assert story.at(START + 9) == ["kill a for 1"]
    assert story.at(START + 9, *comes_up("a#2")) == ["1 -> b (attempt 2)"]


def test_after_one_kill_the_request_goes_on_at_once_and_after_two_it_waits():
    story = Story("a", "b", "c")
    assert story.at(START, request(1), dies("a"))[1:] == ["1 -> b (attempt 2)"]
    assert story.at(START, dies("b"), *comes_up("a#2")) == []
    assert story.at(START, *comes_up("b#2")) == ["1 -> c (attempt 3)"]


def test_after_one_kill_a_request_goes_ahead_of_untried_ones():
    story = Story("a", "b", "c")
    story.at(START, *[request(number) for number in range(1, 5)])
    assert story.at(START, dies("a")) == []
    assert story.at(START, answer("b"))[-1] == "1 -> b (attempt 2)"


@pytest.mark.parametrize("doubt", [{"undelivered": True}, {"is_silent": True}])
def test_a_crash_makes_no_suspect_of_a_request_that_cannot_have_caused_it(doubt):
    story = Story("a", "b")
    loss = WorkerLost(worker_id("a"), is_crash=True, **doubt)
    assert story.at(START, request(1), loss)[1:] == ["1 -> b (attempt 2)"]


@pytest.mark.parametrize(
    "setup",
    [{"lanes": 4}, {"batching": Batching.WHOLE, "batch_max": 2, "batch_wait_s": 1.0}],
    ids=["lanes", "batch"],
)
@pytest.mark.parametrize(("loss", "at_once"), [(crashes, 0), (dies, 1)])
def test_a_crash_makes_suspects_of_all_requests_in_the_process(setup, loss, at_once):
    story = Story("a", "-b", **setup)
    story.at(START, request(1), request(2), connects("b"), ready("b"))
    assert story.at(START, loss("a")) == ["1 -> b (attempt 2)"] * at_once


# --- when the pool can spare a worker ----------------------------------------------------------


@pytest.mark.parametrize(
    ("workers", "lost", "goes_on"), [(3, 1, False), (4, 1, True), (6, 2, False), (7, 2, True)]
)
def test_a_suspect_goes_on_only_while_less_than_a_third_is_being_replaced(workers, lost, goes_on):
    slots = "abcdefg"[:workers]
    story = Story(*slots)
    story.at(START, request(1), *map(dies, slots[1:lost]))
    assert len(story.at(START, crashes("a"))) == goes_on


def test_a_running_suspect_counts_until_its_reply():
    story = Story(*"abcd")
    story.at(START, request(1), request(2))
    assert story.at(START, crashes("a"), crashes("b"), *comes_up("a#2")) == ["1 -> c (attempt 2)"]
    assert story.at(START, answer("c"))[1:] == ["2 -> c (attempt 2)"]


def test_a_running_suspect_counts_although_its_client_has_left():
    story = Story(*"abc")
    story.at(START, request(1, "first"), request(2), crashes("a"), crashes("b"))
    assert story.at(START, *comes_up("a#2"), *comes_up("b#2")) == ["1 -> c (attempt 2)"]
    assert story.at(START, leaves("first")) == ["1 forgotten"]
    assert story.at(START, answer("c"))[-1] == "2 -> c (attempt 2)"


def test_a_first_load_is_no_loss():
    story = Story("a", "b", "-c", "-d")
    story.at(START, connects("c"), request(1), crashes("a"))
    assert story.at(START, *comes_up("a#2")) == ["1 -> b (attempt 2)"]


def test_without_restarts_a_suspect_asks_every_worker_and_gets_the_503():
    story = Story(*"abc", settings={POOL: PoolSettings(restarts=False)})
    story.at(START, request(1))
    assert story.at(START, crashes("a"), SlotRemoved("a")) == ["1 -> b (attempt 2)"]
    assert story.at(START, crashes("b"), SlotRemoved("b")) == ["1 -> c (attempt 3)"]
    [end] = story.at(START, crashes("c"), SlotRemoved("c"))
    assert end.startswith("1 <- 503")


def test_a_remote_worker_counts_only_while_it_is_expected_back():
    story = Story("a", "b", is_ours=False)
    story.at(START, request(1), EndpointsLoading({"a": True}))
    assert story.at(START, crashes("a")) == []
    assert story.at(START + 5, EndpointsLoading({})) == ["1 -> b (attempt 2)"]


def test_a_hung_worker_that_nobody_can_kill_does_not_count():
    story = Story(*"abc", try_timeout_s=1.0, is_ours=False)
    story.at(START, request(1))
    assert story.at(START + 1) == ["1 -> b (attempt 2)"]
    assert story.at(START + 2) == ["1 -> c (attempt 3)"]


def test_an_overdue_worker_that_will_be_killed_counts_until_it_replies():
    story = Story(*"abc")
    story.at(START, request(1, timeout_s=1.0), request(2))
    story.at(START + 2, crashes("b"))
    assert story.at(START + 3, *comes_up("b#2")) == []
    assert story.at(START + 4, answer("a"))[-1] == "2 -> a (attempt 2)"


def test_a_process_with_lanes_that_runs_a_suspect_takes_the_next_one_too():
    story = Story("a", "-b", lanes=4)
    story.at(START, request(1), request(2), connects("b"), ready("b", lanes=4), crashes("a"))
    said = story.at(START, connects("a#2"), ready("a#2", lanes=4))
    assert said == ["1 -> b (attempt 2)", "2 -> b (attempt 2)"]


def test_a_held_suspect_does_not_overflow_to_another_pool():
    story = Story(pools={"x": "a b", "y": "c"}, settings={"x": PoolSettings(overflow="y")})
    assert story.at(START, request(1), crashes("a")) == ["1 -> a (attempt 1)"]


def test_the_check_does_not_look_at_the_workers():
    story = Story(*"abcd")
    story.at(START, dies("a"))
    pool = story.core.pools.named(POOL)
    pool.workers = pool.idle = pool.unavailable = range(4)  # a length, but no workers
    assert can_spare(pool)


# --- the wait ----------------------------------------------------------------------------------


def test_a_suspect_waits_behind_later_requests_of_any_priority():
    story = Story("a")
    story.at(START, request(1, priority=0), request(2), request(3, priority=2), crashes("a"))
    assert story.at(START, *comes_up("a#2")) == ["2 -> a#2 (attempt 1)"]
    assert story.at(START, answer("a#2"))[-1] == "3 -> a#2 (attempt 1)"
    assert story.at(START, answer("a#2"))[-1] == "1 -> a#2 (attempt 2)"


def test_a_queue_that_never_empties_still_gives_a_suspect_its_turn():
    story = Story("a")
    story.at(START, *[request(number) for number in range(1, 3 * SHARE)], crashes("a"))
    said = story.at(START, *comes_up("a#2"), *[answer("a#2")] * SHARE)
    assert "1 -> a#2 (attempt 2)" in said[1:]


def test_a_held_suspect_keeps_no_request_from_a_worker_in_its_own_turn():
    story = Story("a", "b")
    story.at(START, *[request(number) for number in range(1, 3 * SHARE)], crashes("a"))
    for number in range(3, 2 * SHARE):
        assert story.at(START, answer("b"))[-1] == f"{number} -> b (attempt 1)"


def test_a_suspect_that_waits_for_a_busy_worker_keeps_no_other_from_an_idle_one():
    story = Story("a", "b", try_timeout_s=1.0)
    story.at(START, request(1), request(2, try_timeout_s=25.0))
    assert forwarded_to(story.at(START + 3, *comes_up("a#2"), request(3))) == "a#2"
    assert story.at(START + 3, crashes("a#2"), *comes_up("a#3")) == ["3 -> a#3 (attempt 2)"]


def test_a_new_slot_can_let_the_pool_spare_a_worker():
    story = Story(*"abc")
    story.at(START, request(1), crashes("a"), SlotAdded("d", POOL))
    assert story.at(START, *comes_up("d")) == ["1 -> b (attempt 2)"]


def test_a_suspect_gets_its_503_as_soon_as_no_worker_is_left():
    story = Story("a", "b", try_timeout_s=1.0, is_ours=False)
    story.at(START, request(1), request(2, try_timeout_s=5.0))
    assert "1 <- 503 exhausted" in story.at(START + 1.1, SlotRemoved("b"))[-1]


def test_the_504_of_a_held_suspect_says_what_it_waited_for():
    story = Story("a", "b")
    story.at(START, request(1), crashes("a"))
    story.at(START + 30)
    assert "until the pool could spare a worker for it" in story.refusal().detail
    assert "a died while it had the request (killed by SIGSEGV)" in story.refusal().detail


def test_it_says_so_also_if_the_pool_could_still_spare_a_worker_when_the_wait_began():
    story = Story(*"abcd")
    story.at(START, request(1), request(2, once=True), request(3), request(4))
    story.at(START, crashes("a"), dies("b"), answer("c"), answer("d"))
    story.at(START + 30)
    assert "it waited 30.0 s until the pool could spare a worker" in story.refusal().detail
