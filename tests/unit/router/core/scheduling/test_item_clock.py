"""The timeout of an item, as of a ``map``, counts only the item's own time."""

import pytest

from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.protocol.vocabulary import Batching, Outcome, RetryLater, WorkerReply
from balancer.router.core.events import (
    DrainStarted,
    EndpointsLoading,
    ReplyArrived,
    RequestsArrived,
    SlotAdded,
    SlotRemoved,
    SlotRetired,
    SlotSpare,
    WorkerLost,
    WorkerUnblocked,
)
from tests.support.core.story import (
    POOL,
    START,
    Story,
    answer,
    comes_up,
    dies,
    empty,
    nothing,
    replies,
    request,
    undelivered,
    worker_id,
)
from tests.unit.router.core.steps import answer_in, blocked


def item(number, timeout_s=3, **wishes):
    return request(number, timeout_s=timeout_s, is_item=True, sender=b"map", **wishes)


def test_an_item_waits_for_a_busy_worker_and_then_has_its_whole_timeout():
    story = Story("a")
    story.at(START, request(1), item(2))
    assert story.at(START + 9, answer("a"))[-1] == "2 -> a (attempt 1)"
    assert story.at(START + 11.9) == []
    assert story.at(START + 12) == ["2 <- 504 deadline after 1 attempt; a timeout; may have run"]


@pytest.mark.parametrize("no_work", [empty, nothing, undelivered])
def test_an_attempt_without_work_does_not_start_the_clock(no_work):
    story = Story(pools={"first": "a", "second": "b"})
    story.at(START, request(1), empty("a"), item(2), no_work("a"))
    assert story.at(START + 9, answer("b"))[-1] == "2 -> b (attempt 2)"
    assert story.at(START + 11.9, answer("b"))[0].startswith("2 <- 200 from b")


def test_a_death_restarts_the_clock():
    story = Story("a", "b")
    assert story.at(START, item(1)) == ["1 -> a (attempt 1)"]
    assert story.at(START + 2, dies("a")) == ["1 -> b (attempt 2)"]
    assert story.at(START + 4.9) == []
    assert story.at(START + 5)[0].startswith("1 <- 504 deadline")


def test_without_a_worker_the_wait_ends_after_one_timeout():
    story = Story("a")
    story.at(START, SlotAdded("b", POOL, is_ours=True), request(1, once=True), item(2))
    story.at(START + 5, dies("a"), EndpointsLoading({"a": False, "b": False}))
    assert story.at(START + 7.9) == []
    assert story.at(START + 8) == ["2 <- 503 no_workers"]


def test_a_worker_that_comes_back_stops_the_clock_again():
    story = Story("-a")
    story.at(START, EndpointsLoading({"a": False, "b": False}))
    story.at(START, SlotAdded("b", POOL, is_ours=True), item(1, 9), item(2))
    assert story.at(START + 2, *comes_up("b")) == ["1 -> b (attempt 1)"]
    assert story.at(START + 10, answer("b"))[-1] == "2 -> b (attempt 1)"


def test_a_worker_that_has_declined_is_no_worker_to_wait_for():
    story = Story(pools={"first": "a", "second": "-b"}, revive_grace_s=100)
    story.at(START, EndpointsLoading({"b": False}), item(1), empty("a"))
    assert story.at(START + 3) == ["1 <- 503 exhausted after 1 attempt; a empty"]


def slow_batch() -> Story:
    """Return a story in which the timeouts of the items 2 and 3 have just passed in their batch."""
    story = Story("a", batching=Batching.WHOLE, batch_max=4)
    story.at(START, request(1), item(2), item(3))
    assert story.at(START + 9, answer("a"))[-1] == "2, 3 -> a together"
    assert story.at(START + 12, SlotAdded("b", POOL), *comes_up("b")) == []
    return story


def test_the_items_of_a_slow_batch_get_its_late_answers():
    said = slow_batch().at(START + 18.9, replies("a", Outcome.ANSWER, Outcome.ANSWER))
    assert said == ["2 <- 200 from a", "3 <- 200 from a"]


def test_the_items_of_a_batch_that_hangs_begin_anew_one_by_one_after_its_limit():
    story = slow_batch()
    assert story.at(START + 18.9) == []
    assert story.at(START + 19) == ["kill a for 2, 3", "2 -> b (attempt 2)"]
    assert story.at(START + 21.9) == []
    assert story.at(START + 22)[0].startswith("2 <- 504")


def behind_a_blocked_loop() -> Story:
    """Return a story in which the timeout of item 2 has just passed, while 1 blocks its loop."""
    story = Story("a", lanes=4)
    story.at(START, request(1, once=True), item(2))
    story.at(START + 2, blocked("a", 1), SlotAdded("b", POOL), *comes_up("b"))
    assert story.at(START + 3) == []
    return story


def test_an_item_behind_a_blocked_loop_gets_its_late_answer():
    story = behind_a_blocked_loop()
    said = story.at(START + 9.9, WorkerUnblocked(worker_id("a")), answer_in("a", 2))
    assert said == ["2 <- 200 from a"]


def test_an_item_behind_a_blocked_loop_begins_anew_when_that_process_has_ended():
    story = behind_a_blocked_loop()
    assert story.at(START + 9.9) == []
    said = story.at(START + 10)
    assert said.index("kill a for 1") < said.index("2 -> b (attempt 2)")
    assert story.at(START + 12.9) == []
    assert story.at(START + 13)[0].startswith("2 <- 504")


def test_the_item_that_blocks_the_loop_gets_no_more_time():
    story = Story("a", lanes=4)
    story.at(START, request(1), item(2))
    story.at(START + 2, blocked("a", 2))
    assert story.at(START + 3) == ["2 <- 504 deadline after 1 attempt; a timeout; may have run"]


def test_the_queue_timeout_ends_an_item():
    story = Story("a", queue_timeout_s=5)
    story.at(START, request(1), item(2))
    assert story.at(START + 5) == ["2 <- 503 queue_timeout"]


def test_a_pool_that_is_behind_sheds_no_item():
    story = Story("a")
    story.at(START, request(1), request(2, timeout_s=3), item(3), item(4))
    story.at(START + 2, answer("a"))
    story.at(START + 3)
    assert story.core.pools.named(POOL).backlog is not None
    assert story.at(START + 4, answer("a"))[-1] == "3 -> a (attempt 1)"


def test_an_item_that_hangs_after_a_long_wait_does_not_put_its_pool_behind():
    story = Story("a")
    story.at(START, request(1), item(2), item(3))
    story.at(START + 2, answer("a"))
    assert story.at(START + 5)[0].startswith("2 <- 504")
    assert story.core.pools.named(POOL).backlog is None


def test_a_worker_that_hangs_and_cannot_be_killed_is_no_worker_to_wait_for():
    story = Story(pools={POOL: ""})
    story.at(START, SlotAdded("a", POOL, is_ours=False), *comes_up("a"))
    story.at(START, request(1, once=True), item(2))
    story.at(START + 10)
    assert story.at(START + 13) == ["2 <- 503 no_workers"]


def test_items_that_arrive_together_wait_one_timeout_for_a_range_without_hosts():
    story = Story(pools={POOL: ""}, settings={POOL: PoolSettings(range=WorkerRange(0))})
    story.at(START, SlotAdded("a", POOL), SlotSpare("a", POOL), EndpointsLoading({"a": False}))
    story.at(START, RequestsArrived((item(1), item(2))))
    assert story.at(START + 3) == ["1 <- 503 no_workers", "2 <- 503 no_workers"]


def test_a_death_after_retry_does_not_restart_the_clock():
    story = Story("a", "b")
    story.at(START, item(1), ReplyArrived(worker_id("a"), RetryLater(Outcome.RETRY)))
    assert story.at(START + 1) == ["1 -> a (attempt 2)"]
    story.at(START + 2, dies("a"))
    assert story.at(START + 3)[0].startswith("1 <- 504")


def test_a_death_after_its_own_timeout_does_not_restart_the_clock():
    story = Story("a", "b", "c", replaces_killed=True)
    story.at(START, item(1, 12))
    assert story.at(START + 10) == ["kill a for 1", "1 -> b (attempt 2)"]
    story.at(START + 11, dies("b"))
    assert story.at(START + 12)[0].startswith("1 <- 504")


def test_only_three_lost_hosts_restart_the_clock():
    story = Story(*"abcde")
    story.at(START, item(1))
    for second, slot in enumerate("abcd", 1):
        story.at(START + second, WorkerLost(worker_id(slot), is_silent=True))
    assert story.at(START + 5.9) == []
    assert story.at(START + 6)[0].startswith("1 <- 504")


def test_revive_grace_ends_the_wait_for_a_loading_worker():
    story = Story("-a", revive_grace_s=2)
    story.at(START, item(1))
    assert story.at(START + 2) == ["1 <- 503 no_workers"]


def test_items_fail_like_calls_once_the_starts_have_failed_for_one_timeout():
    story = Story("-a")
    story.at(START, SlotRemoved("a", keeps_trying=True))
    assert story.at(START + 2, item(1), request(2)) == ["2 <- 503 no_workers"]
    assert story.at(START + 2.9) == []
    assert story.at(START + 3) == ["1 <- 503 no_workers"]
    assert story.at(START + 4, item(3)) + story.at(START + 4) == ["3 <- 503 no_workers"]


def test_no_item_waits_for_a_slot_that_has_stopped_trying():
    story = Story("-a", "-b")
    story.at(START, SlotRemoved("a"), SlotRemoved("b", keeps_trying=True), item(1))
    assert story.at(START + 1, SlotRetired("b")) == ["1 <- 503 no_workers"]


def test_the_last_fifth_of_a_stop_begins_only_calls_and_inner_items():
    story = Story("a")
    story.at(START, item(1, 9), item(2), item(3), item(4, outer=2), DrainStarted(5))
    assert story.at(START + 3.9, answer("a"))[-1] == "2 -> a (attempt 1)"
    assert story.at(START + 4) == ["3 <- 503 draining"]
    assert story.at(START + 4.1, answer("a"))[-1] == "4 -> a (attempt 1)"


def test_a_stop_for_long_jobs_begins_no_item_in_its_last_third():
    story = Story("a")
    story.at(START, item(1, 9), item(2), DrainStarted(6, items_share=2 / 3))
    assert story.at(START + 3.9) == []
    assert story.at(START + 4) == ["2 <- 503 draining"]


def test_an_item_that_times_out_in_the_last_fifth_of_a_stop_gets_no_further_attempt():
    story = Story("a", "b", replaces_killed=True)
    story.at(START, item(1, 30), DrainStarted(12))
    assert story.at(START + 9.9) == []
    assert story.at(START + 10) == [
        "kill a for 1",
        "1 <- 503 draining after 1 attempt; a timeout; may have run",
    ]


def test_an_item_whose_work_is_done_does_not_wait_for_a_broken_pool():
    story = Story(pools={"first": "a", "second": "-b"})
    done = ReplyArrived(worker_id("a"), WorkerReply(Outcome.DONE))
    lines = story.at(START, SlotRemoved("b", keeps_trying=True), item(1), done) + story.at(START)
    assert lines[-1].startswith("1 <- 200 from a")
