"""The retry budget: how it is earned, and which further attempts it refuses."""

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Batching, Outcome
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.all_pools import Pools
from balancer.router.core.requests.retry_budget import RetryBudget
from tests.support.core.story import (
    Story,
    answer,
    dies,
    empty,
    replies,
    request,
    undelivered,
)


def budget_of(share: float, per_worker: int, window_s: int) -> RetryBudget:
    limits = Limits(
        retry_budget=share, retry_budget_per_worker=per_worker, retry_budget_window_s=window_s
    )
    return RetryBudget(CoreState(limits, Pools([])))


def test_the_budget_is_a_share_of_first_tries_plus_some_for_each_worker() -> None:
    budget = budget_of(0.2, 1, 10)
    for _ in range(10):
        budget.record_first_attempts(1000.0, 1)
    assert [budget.spend(1000.5, 1) for _ in range(4)] == [True, True, True, False]


def test_without_first_tries_the_budget_is_that_of_the_workers() -> None:
    budget = budget_of(0.2, 2, 10)
    assert [budget.spend(1000.0, 2) for _ in range(5)] == [True] * 4 + [False]


def test_the_window_of_the_budget_slides() -> None:
    budget = budget_of(0.0, 1, 10)
    assert budget.spend(1000.0, 1)
    assert not budget.spend(1009.9, 1)
    assert budget.spend(1010.0, 1)


def test_first_tries_leave_the_window_too() -> None:
    budget = budget_of(1.0, 0, 10)
    budget.record_first_attempts(1000.0, 1)
    assert not budget.spend(1010.0, 1)
    budget.record_first_attempts(1011.0, 1)
    assert budget.spend(1020.9, 1)


def test_of_a_batch_each_first_try_counts_and_no_other() -> None:
    story = Story(
        pools={"x": "a", "y": "b"},
        batching=Batching.EACH,
        batch_max=4,
        retry_budget=1.0,
        retry_budget_per_worker=0,
    )
    story.at(story.now, request(91), *(request(number) for number in (1, 2, 3)))
    story.at(story.now + 0.0001, answer("a", took_s=0.00001))
    assert story.core.retry_budget(story.now) == (0, 4.0)
    story.at(story.now + 0.0001, replies("a", *[Outcome.EMPTY] * 3))
    assert story.at(story.now + 0.0001, answer("b", took_s=0.00001))[-1] == "2, 3 -> b together"
    assert story.core.retry_budget(story.now) == (0, 4.0)


def test_the_first_death_of_a_request_is_retried_whatever_the_budget_says() -> None:
    story = Story("a", "b", "c", retry_budget=0.0, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    assert story.at(1000.1, dies("a")) == ["1 -> b (attempt 2)"]


def test_above_the_budget_a_second_death_is_not_retried() -> None:
    story = Story("a", "b", "c", retry_budget=0.0, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    story.at(1000.1, dies("a"))
    assert story.at(1000.2, dies("b")) == [
        "1 <- 503 retry_budget after 2 attempts; a died, b died; may have run"
    ]


def test_above_the_budget_a_death_after_a_timeout_is_not_retried() -> None:
    story = Story(
        "a",
        "b",
        "c",
        try_timeout_s=1.0,
        retry_budget=1.0,
        retry_budget_per_worker=0,
        replaces_killed=True,
    )
    story.at(1000.0, request(1))
    assert story.at(1001.0) == ["kill a for 1", "1 -> b (attempt 2)"]
    assert story.at(1001.1, dies("b"))[0].startswith("1 <- 503 retry_budget")


def test_above_the_budget_a_timeout_is_not_retried() -> None:
    story = Story("a", "b", try_timeout_s=1.0, retry_budget=0.0, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == [
        "kill a for 1",
        "1 <- 503 retry_budget after 1 attempt; a timeout; may have run",
    ]


def test_empty_and_undelivered_tries_cost_no_budget() -> None:
    story = Story("a", "b", "c", retry_budget=0.0, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    assert story.at(1000.1, empty("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, undelivered("b")) == ["1 -> c (attempt 3)"]


def test_only_first_tries_earn_budget() -> None:
    story = Story(*"abcdefg", strikes=9, retry_budget=1.0, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    assert story.at(1000.1, empty("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, dies("b")) == ["1 -> c (attempt 3)"]
    assert story.at(1000.3, dies("c")) == ["1 -> d (attempt 4)"]
    assert story.at(1003.4, dies("d"))[0].startswith("1 <- 503 retry_budget")


def test_with_no_worker_and_no_budget_left_the_reason_is_exhausted() -> None:
    story = Story("a", try_timeout_s=1.0, retry_budget=0.0, retry_budget_per_worker=0)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == [
        "kill a for 1",
        "1 <- 503 exhausted after 1 attempt; a timeout; may have run",
    ]
