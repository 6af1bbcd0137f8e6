"""While all workers of a pool are busy, those of the pool that it overflows into help out."""

from typing import Any

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import Batching
from balancer.router.core.events import Reconfigured, RequestArrived, RequestsArrived, SlotAdded
from tests.support.core.story import START, Story, answer, comes_up, dies, empty, request

INTO_BIG = {
    "small": PoolSettings(routes=("small",), overflow="big"),
    "big": PoolSettings(routes=("big",)),
}


def overflowing(small: str, big: str, batching: Batching = Batching.NONE, **limits: Any) -> Story:
    """The pool ``small`` overflows into ``big``, which does not serve its route."""
    story = Story(pools={"small": small, "big": big}, batching=batching, **limits)
    story.at(START, Reconfigured(Limits(**limits), ("small", "big"), INTO_BIG))
    return story


def small(*numbers: int, **wishes: Any) -> list[RequestArrived]:
    return [request(number, route="small", **wishes) for number in numbers]


def test_a_request_that_would_wait_goes_to_an_idle_worker_of_the_other_pool() -> None:
    story = overflowing("a", "x y")
    assert story.at(START, *small(1, 2, 3, 4)) == [
        "1 -> a (attempt 1)",
        "2 -> x (attempt 1)",
        "3 -> y (attempt 1)",
    ]
    assert story.at(START + 1, answer("a")) == ["1 <- 200 from a", "4 -> a (attempt 1)"]


def test_the_pool_is_not_left_while_a_worker_is_idle_or_none_is_up() -> None:
    story = overflowing("a", "x")
    assert story.at(START, *small(1)) == ["1 -> a (attempt 1)"]
    assert story.at(START, dies("a"), *small(2)) == []


def test_an_idle_worker_serves_its_own_pool_first_and_then_the_full_one() -> None:
    story = overflowing("a", "x")
    story.at(START, *small(1, 2, 3, 4), request(5, route="big"))
    assert story.at(START + 1, answer("x")) == ["2 <- 200 from x", "5 -> x (attempt 1)"]
    assert story.at(START + 2, answer("x")) == ["5 <- 200 from x", "3 -> x (attempt 1)"]


def test_a_new_worker_serves_its_own_pool_first() -> None:
    story = overflowing("a", "x -y")
    story.at(START, *small(1, 2, 3), request(4, route="big"))
    assert story.at(START + 1, *comes_up("y")) == ["4 -> y (attempt 1)"]


def test_requests_that_arrive_together_overflow_together() -> None:
    story = overflowing("a", "x y")
    together = RequestsArrived(tuple(small(1, 2, 3, 4)))
    assert story.at(START, together) == [
        "1 -> a (attempt 1)",
        "2 -> x (attempt 1)",
        "3 -> y (attempt 1)",
    ]


def test_a_full_queue_refuses_nothing_that_the_other_pool_could_take() -> None:
    story = overflowing("a", "x", queue_limit=0)
    assert story.at(START, *small(1, 2, 3)) == [
        "1 -> a (attempt 1)",
        "2 -> x (attempt 1)",
        "3 <- 503 queue_full",
    ]


def test_a_worker_that_has_declined_the_request_is_not_asked_again() -> None:
    story = overflowing("a b", "x")
    story.at(START, *small(1, 2, 3))
    assert story.at(START + 1, empty("x")) == []
    assert story.at(START + 1, *small(4)) == ["4 -> x (attempt 1)"]
    assert "3 -> a (attempt 2)" in story.at(START + 2, answer("a"))


def test_a_request_does_not_overflow_to_a_pool_that_it_has_excluded() -> None:
    story = overflowing("a", "x y", on_empty_next_pool=True)
    story.at(START, *small(1, 2))
    assert story.at(START + 1, empty("x")) == []


def test_a_request_waits_for_the_worker_of_its_key_before_it_overflows() -> None:
    story = overflowing("a", "x", sticky_wait_s=0.05)
    assert story.at(START, *small(1), *small(2, key="ann")) == ["1 -> a (attempt 1)"]
    assert story.at(START + 0.1) == ["2 -> x (attempt 1)"]


def test_a_request_with_a_key_that_may_wait_for_ever_does_not_overflow() -> None:
    story = overflowing("a", "x", sticky_wait_s=None)
    assert story.at(START, *small(1), *small(2, key="ann")) == ["1 -> a (attempt 1)"]
    assert story.at(START + 5) == []


def test_requests_that_wait_for_a_batch_overflow_when_their_pool_is_full() -> None:
    story = overflowing("a", "x", Batching.WHOLE, batch_max=8, batch_wait_s=0.1)
    assert story.at(START, *small(1)) == []
    assert story.at(START, *small(2, once=True)) == ["2 -> a (attempt 1)", "1 -> x (attempt 1)"]


def test_requests_that_wait_for_a_batch_overflow_when_others_fill_their_pool() -> None:
    story = overflowing("a", "x", Batching.WHOLE, batch_max=2, batch_wait_s=0.1)
    assert story.at(START, *small(1, 2, 3)) == ["1, 2 -> a together", "3 -> x (attempt 1)"]


def test_a_request_that_the_full_pool_could_not_answer_goes_to_the_other_one() -> None:
    story = overflowing("a b", "x")
    assert story.at(START, *small(1, 2)) == ["1 -> a (attempt 1)", "2 -> b (attempt 1)"]
    assert story.at(START + 1, empty("a")) == ["1 -> x (attempt 2)"]


def test_requests_whose_pool_has_timed_out_come_before_those_that_overflow() -> None:
    settings = {
        "a": PoolSettings(routes=("one", "two")),
        "b": PoolSettings(routes=("one", "three"), overflow="c"),
        "c": PoolSettings(routes=("two",)),
    }
    limits = Limits(try_timeout_s=1.0, batch_max=2)
    story = Story(pools={"a": "a1", "b": "b1", "c": "c1"}, batching=Batching.WHOLE)
    story.at(START, Reconfigured(limits, tuple(settings), settings))
    together = RequestsArrived((request(1, route="one"), request(2, route="one")))
    assert story.at(START, together) == ["1, 2 -> a1 together"]
    assert story.at(START + 0.5, request(3, route="three"), request(4, route="two")) == [
        "3 -> b1 (attempt 1)"
    ]
    assert story.at(START + 1) == ["kill a1 for 1, 2", "4 -> c1 (attempt 1)"]


def test_requests_overflow_after_a_reload_that_renames_the_other_pool() -> None:
    story = overflowing("a", "x")
    renamed = {"small": PoolSettings(routes=("small",), overflow="huge")}
    story.at(START, *small(1), Reconfigured(Limits(), ("small", "huge"), renamed))
    assert story.at(START, *small(2), SlotAdded("z", "huge")) == []
    assert story.at(START + 1, *comes_up("z")) == ["2 -> z (attempt 1)"]


def test_nothing_overflows_after_a_reload_without_the_key() -> None:
    story = overflowing("a", "x")
    story.at(START, *small(1), Reconfigured(Limits(), ("small", "big"), {}))
    assert story.at(START, request(2)) == []
