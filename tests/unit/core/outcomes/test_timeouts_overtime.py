"""A job that is merely slow is answered by its first run; a hang costs a worker, not the pool."""

from typing import Any

import pytest

from balancer.core.events import SlotAdded, WorkerLost
from balancer.core.time_limits import LONG_MEMORY_S
from balancer.core.vocabulary import Batching
from tests.support.core.story import (
    POOL,
    Story,
    answer,
    comes_up,
    connects,
    dies,
    empty,
    leaves,
    ready,
    request,
)


def patient_story(*workers: str, **limits: Any) -> Story:
    usual = {"overtime": True, "try_timeout_s": 10.0, "hang_kill_after_s": 2.0, "deadline_s": 60.0}
    return Story(*workers, **usual | limits)


def test_a_slow_job_is_answered_by_its_first_run_while_a_second_one_goes_on() -> None:
    story = patient_story("a", "b", "c")
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    assert story.at(1012.0) == ["replace a"]
    assert story.at(1015.0, answer("a")) == ["1 <- 200 from a after 2 attempts; a timeout"]


def test_no_more_than_two_workers_are_busy_with_one_request() -> None:
    story = patient_story("a", "b", "c", "d")
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    assert story.at(1059.0) == ["replace a", "replace b"]
    assert story.at(1060.0) == [
        "1 <- 504 deadline after 2 attempts; a timeout, b timeout; may have run",
        "kill a for 1",
        "kill b for 1",
    ]


def test_a_request_marked_once_waits_for_its_only_run() -> None:
    story = patient_story("a", "b")
    story.at(1000.0, request(1, once=True))
    assert story.at(1030.0) == ["replace a"]
    assert story.at(1031.0, answer("a")) == ["1 <- 200 from a after 1 attempt; a timeout"]


def test_a_once_request_ends_when_its_overdue_worker_dies() -> None:
    story = patient_story("a", "b")
    story.at(1000.0, request(1, once=True))
    assert story.at(1011.0, dies("a")) == [
        "1 <- 503 exhausted after 1 attempt; a died; may have run"
    ]


def test_the_successor_of_a_slow_worker_serves_while_that_finishes() -> None:
    story = patient_story("a")
    story.at(1000.0, request(1))
    assert story.at(1012.0, request(2)) == ["replace a"]
    story.at(1012.1, connects("a#2", beside_older=True))
    assert story.at(1012.2, ready("a#2")) == ["2 -> a#2 (attempt 1)"]
    assert story.at(1013.0, answer("a#2")) == ["2 <- 200 from a#2"]
    assert story.at(1050.5, answer("a")) == [
        "1 <- 200 from a after 1 attempt; a timeout",
        "a released",
    ]


def test_a_slow_worker_is_killed_once_no_client_waits_for_it() -> None:
    story = patient_story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1012.0) == ["1 -> b (attempt 2)", "replace a"]
    assert story.at(1013.0, answer("b")) == [
        "1 <- 200 from b after 2 attempts; a timeout",
        "kill a for 1",
    ]


def test_a_client_that_leaves_frees_the_worker_that_is_overdue() -> None:
    story = patient_story("a")
    story.at(1000.0, request(1))
    assert story.at(1020.0) == ["replace a"]
    assert story.at(1021.0, leaves()) == ["1 forgotten", "kill a for 1"]


def test_a_balancer_pause_delays_the_kill_of_an_overdue_worker_whose_client_left() -> None:
    story = patient_story("a")
    story.at(1000.0, request(1))
    story.core.expire(1013.0)
    assert story.core.step(leaves(), 1013.0)
    assert story.at(1014.999) == []
    assert story.at(1015.0) == ["kill a for 1"]


def test_a_balancer_pause_costs_no_grace_when_the_pool_has_learned_meanwhile() -> None:
    story = patient_story("a", "b")
    story.at(1000.0, request(1, once=True))
    story.at(1016.0, answer("a"), request(2, once=True, timeout_s=300.0))
    story.at(1040.0, request(3, "other", timeout_s=30.0), leaves("other"))
    story.at(1050.0, answer("a"))
    assert story.core.expire(1080.0) == []
    assert story.at(1082.0)[-1].startswith("kill b for 3")


def test_the_second_call_that_takes_long_runs_once_and_costs_no_worker() -> None:
    story = patient_story("a", "b")
    story.at(1000.0, request(1))
    story.at(1013.0, answer("a"))
    story.at(1013.0, answer("b"), request(2))
    assert story.at(1026.0, answer("b")) == ["2 <- 200 from b"]


@pytest.mark.parametrize(
    ("longest_s", "timeout_s", "limit_s"),
    [(16, 30, 23), (16, 300, 32), (16, 16, 10), (16, 15, 10), (100, 300, 200), (11, 12, 11.5)],
)
def test_a_hang_moves_on_in_time_whatever_the_pool_has_seen(longest_s, timeout_s, limit_s) -> None:
    story = patient_story("a", "b", deadline_s=300.0)
    story.at(1000.0, request(1, once=True))
    story.at(1000.0 + longest_s, answer("a"))
    assert story.at(2000.0, request(2, timeout_s=timeout_s)) == ["2 -> a (attempt 1)"]
    assert story.at(1999.99 + limit_s) == []
    assert story.at(2000.0 + limit_s) == ["2 -> b (attempt 2)"]


def test_the_replacement_follows_the_limit_that_the_pool_has_learned() -> None:
    story = patient_story("a", deadline_s=300.0)
    story.at(1000.0, request(1))
    story.at(1100.0, answer("a"), request(2))
    assert story.at(1301.999) == []
    assert story.at(1302.0) == ["replace a"]


@pytest.mark.parametrize("job_s", [13.0, 19.0, 29.0])
def test_a_second_run_finishes_after_the_first_has_answered(job_s: float) -> None:
    story = patient_story("a", "b", deadline_s=30.0)
    story.at(1000.0, request(1))
    story.at(1000.0 + job_s, answer("a"))
    assert story.at(1010.0 + job_s, answer("b")) == ["reply of b to 1 dropped"]


def test_a_second_run_that_hangs_gets_only_the_limit_of_a_new_call() -> None:
    story = patient_story("a", "b", deadline_s=30.0)
    story.at(1000.0, request(1))
    story.at(1016.0, answer("a"))
    assert story.at(1034.999) == []
    assert story.at(1035.0) == ["kill b for 1"]


def test_a_learned_timeout_is_forgotten_after_an_hour() -> None:
    story = patient_story("a", "b")
    story.at(1000.0, request(1))
    story.at(1020.0, answer("a"), answer("b"))
    later = 1021.0 + LONG_MEMORY_S
    assert story.at(later, request(2)) == ["2 -> b (attempt 1)"]
    assert story.at(later + 10.0) == ["2 -> a (attempt 2)"]


def test_a_pool_has_at_most_one_slow_worker_beside_each_slot() -> None:
    story = patient_story("a", deadline_s=300.0)
    story.at(1000.0, request(1, "first"), request(2))
    story.at(1012.0, connects("a#2", beside_older=True), ready("a#2"))
    assert story.at(1050.0) == []
    assert story.at(1050.5, leaves("first")) == ["1 forgotten", "kill a for 1"]
    assert story.at(1052.0) == ["replace a#2"]


def test_a_worker_that_may_take_long_is_killed_if_no_client_waits_for_it() -> None:
    story = patient_story("a", "b")
    story.at(1000.0, request(1))
    story.at(1013.0, answer("a"), answer("b"))
    assert story.at(1020.0, request(2), leaves()) == ["2 -> b (attempt 1)", "2 forgotten"]
    assert story.at(1047.999) == []
    assert story.at(1048.0) == ["kill b for 2"]


def test_a_job_that_is_too_long_only_for_its_client_is_not_called_a_hang() -> None:
    story = patient_story("a")
    story.at(1000.0, request(1))
    story.at(1020.0, answer("a"), request(2, timeout_s=5.0))
    assert story.at(1032.0)[-1] == "kill a for 2 without need"


def test_a_slow_worker_that_is_not_ours_does_not_count_as_replaced() -> None:
    story = patient_story("a", deadline_s=300.0)
    story.at(1000.0, SlotAdded("x", POOL, is_ours=False), *comes_up("x"))
    story.at(1000.0, request(1, once=True), request(2, once=True))
    assert story.at(1012.0) == ["replace a"]
    story.at(1012.1, connects("a#2", beside_older=True), ready("a#2"), request(3))
    assert story.at(1024.1) == ["replace a#2"]


def test_a_call_that_names_its_try_timeout_gets_no_overtime() -> None:
    story = patient_story("a", "b")
    story.at(1000.0, request(1, try_timeout_s=1.0))
    assert story.at(1001.0) == ["1 -> b (attempt 2)"]
    assert story.at(1003.0) == [
        "1 <- 503 exhausted after 2 attempts; a timeout, b timeout; may have run",
        "kill a for 1",
    ]


def test_a_call_that_names_a_long_try_timeout_holds_no_worker_long_after_its_deadline() -> None:
    story = patient_story("-a")
    story.at(1000.0, request(1, timeout_s=100.0, try_timeout_s=100.0))
    story.at(1090.0, *comes_up("a"))
    assert story.at(1102.0)[-1] == "kill a for 1"


def test_without_budget_for_a_second_run_the_first_one_is_waited_for() -> None:
    story = patient_story("a", "b", retry_budget=0.0, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    assert story.at(1012.0) == ["replace a"]
    assert story.at(1013.0, answer("a")) == ["1 <- 200 from a after 1 attempt; a timeout"]


def test_a_job_that_crashes_late_is_a_strike_each_time() -> None:
    story = patient_story("a", "b", strikes=2)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    assert story.at(1011.0, dies("a")) == []
    assert story.at(1011.5, dies("b")) == [
        "1 <- 500 poisoned after 2 attempts; a died, b died; may have run"
    ]


def test_a_late_run_counts_towards_the_workers_that_a_request_may_take() -> None:
    story = patient_story("a", "b", "c", "d", "e", "f")
    story.at(1000.0, request(1))
    story.at(1001.0, dies("a"))
    assert story.at(1002.0, dies("b")) == ["1 -> c (attempt 3)"]
    assert story.at(1012.0) == []
    assert story.at(1013.0, dies("c"))[0].startswith("1 <- 500 poisoned after 3 attempts")


def test_the_late_death_of_a_batch_is_no_strike() -> None:
    story = patient_story("a", batching=Batching.WHOLE, batch_max=2, strikes=1)
    story.at(1000.0, request(1), request(2), request(3))
    assert story.at(1000.1, answer("a")) == ["1 <- 200 from a", "2, 3 -> a together"]
    assert story.at(1011.0, dies("a")) == []
    assert story.at(1011.1, *comes_up("a#2")) == ["2 -> a#2 (attempt 2)"]


def test_a_late_decline_lets_the_next_worker_have_it() -> None:
    story = patient_story("a", "b", retry_budget=0.0, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    assert story.at(1011.0) == []
    assert "1 -> b (attempt 2)" in story.at(1011.0, empty("a"))


def test_a_worker_that_is_starting_is_waited_for_as_long_as_the_request_lives() -> None:
    story = Story("-a")
    assert story.at(1000.0, request(1)) == []
    assert story.at(1029.0) == []
    assert story.at(1029.5, *comes_up("a")) == ["1 -> a (attempt 1)"]


def test_a_worker_of_a_new_slot_is_waited_for_by_those_that_wait_already() -> None:
    story = Story(pools={"x": ""})
    story.at(1000.0, SlotAdded("x", "x", is_ours=False), request(1))
    story.at(1000.9, SlotAdded("a", "x"))
    assert story.at(1002.0) == []
    assert story.at(1002.5, *comes_up("a")) == ["1 -> a (attempt 1)"]


def test_a_worker_that_died_is_waited_for_as_long_as_the_request_lives() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    assert story.at(1001.0, WorkerLost(story.core.pools.current("a").id)) == []  # type: ignore[union-attr]
    assert story.at(1025.0, *comes_up("a#2")) == ["1 -> a#2 (attempt 2)"]
