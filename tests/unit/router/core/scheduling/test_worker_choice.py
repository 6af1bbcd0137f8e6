"""The choice of the next worker: which pool or worker is asked, waited for or passed over."""

from balancer.router.core.events import SlotAdded
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.scheduling.worker_choice import AwaitWorker, GiveUp, choose
from tests.support.core.story import (
    Story,
    answer,
    comes_up,
    connects,
    dies,
    empty,
    garbled,
    request,
)

# --- choose: try, wait or give up --------------------------------------------------------------


def choice_in(story: Story, *excluded: str, is_final: bool = False) -> str:
    one = Request(request(9), now=1000.0, deadline=1030.0)
    one.placement.pools = story.core.pools.order
    one.placement.excluded = frozenset(excluded)
    one.placement.is_final = is_final
    match choose(one):
        case Worker() as worker:
            return f"try {worker.slot}"
        case AwaitWorker(is_alive):
            return "wait for the overdue" if is_alive else "wait for the dead"
        case Pool() as pool:
            return f"wait for {pool.name}"
        case GiveUp():
            return "give up"


def test_an_idle_worker_is_tried_and_a_busy_one_waited_for() -> None:
    story = Story("a")
    assert choice_in(story) == "try a"
    story.at(1000.0, request(1))
    assert choice_in(story) == "wait for echo"
    assert choice_in(story, "a") == "give up"


def test_a_request_waits_for_a_worker_that_is_down_connecting_or_overdue() -> None:
    story = Story("-a", "-b")
    assert choice_in(story) == "wait for the dead"
    assert choice_in(story, "a", "b") == "give up"
    story.at(1000.0, connects("a"))
    assert choice_in(story) == "wait for the overdue"
    assert choice_in(story, "a") == "wait for the dead"
    story.at(1000.0, *comes_up("b"), request(1, timeout_s=1.0))
    story.at(1001.0)
    assert choice_in(story, "a") == "wait for the overdue"


def test_the_last_resort_is_an_ejected_worker_of_the_first_pool() -> None:
    story = Story(pools={"x": "a b", "y": "c d"}, ejection_tries=1)
    for number, bad, other in ((1, "a", "b"), (2, "c", "d")):
        assert story.at(1000.0, request(number, once=True)) == [f"{number} -> {bad} (attempt 1)"]
        assert f"{bad} ejected for 5 s" in story.at(1000.0, garbled(bad))
        story.at(1000.0, dies(other))
    assert choice_in(story) == "try a"
    assert choice_in(story, "c") == "try a"
    assert choice_in(story, "a") == "try c"


def test_a_final_request_is_given_up_whoever_is_idle() -> None:
    assert choice_in(Story("a"), is_final=True) == "give up"


def test_a_request_is_given_up_if_there_is_no_slot() -> None:
    story = Story()
    assert choice_in(story) == "give up"
    assert story.at(1000.0, request(1)) == ["1 <- 503 no_workers"]


# --- the sweep ---------------------------------------------------------------------------------


def test_pools_are_asked_in_their_order() -> None:
    story = Story(pools={"x": "a b", "y": "c", "z": "d"})
    assert story.at(1000.0, request(1)) == ["1 -> a (attempt 1)"]
    assert story.at(1000.1, empty("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, empty("b")) == ["1 -> c (attempt 3)"]
    assert story.at(1000.3, empty("c")) == ["1 -> d (attempt 4)"]
    assert story.at(1000.4, empty("d")) == [
        "1 <- 503 exhausted after 4 attempts; a empty, b empty, c empty, d empty"
    ]


def test_the_latest_idle_worker_is_asked_first_and_a_new_one_last() -> None:
    story = Story("a", "b", "c", "-d")
    story.at(1000.0, request(1), request(2))
    story.at(1000.1, answer("a"))
    story.at(1000.2, answer("b"), *comes_up("d"))
    assert story.at(1000.3, *(request(number) for number in (3, 4, 5, 6))) == [
        "3 -> b (attempt 1)",
        "4 -> a (attempt 1)",
        "5 -> c (attempt 1)",
        "6 -> d (attempt 1)",
    ]


def test_a_busy_pool_is_waited_for_although_a_later_one_is_idle() -> None:
    story = Story(pools={"x": "a", "y": "b"})
    assert story.at(1000.0, request(1), request(2)) == ["1 -> a (attempt 1)"]
    assert story.at(1000.5, answer("a")) == ["1 <- 200 from a", "2 -> a (attempt 1)"]


def test_a_pool_is_not_waited_for_by_a_request_that_has_tried_it() -> None:
    story = Story(pools={"x": "a", "y": "b"})
    story.at(1000.0, request(1), request(2))
    assert story.at(1000.1, empty("a")) == ["1 -> b (attempt 2)", "2 -> a (attempt 1)"]


def test_the_untried_worker_of_a_busy_pool_is_waited_for() -> None:
    story = Story(pools={"x": "a b", "y": "c"})
    story.at(1000.0, request(1), request(2))
    assert story.at(1000.1, empty("a")) == []
    assert story.at(1000.2, answer("b")) == ["2 <- 200 from b", "1 -> b (attempt 2)"]


def test_a_pool_with_nobody_up_is_passed_over() -> None:
    story = Story(pools={"x": "-a", "y": "b"})
    assert story.at(1000.0, request(1)) == ["1 -> b (attempt 1)"]


def test_a_pool_whose_worker_hangs_is_passed_over_by_those_who_waited_for_it() -> None:
    story = Story(pools={"x": "a", "y": "b"}, try_timeout_s=1.0)
    assert story.at(1000.0, request(1, once=True), request(2)) == ["1 -> a (attempt 1)"]
    assert story.at(1001.0)[:2] == ["kill a for 1", "2 -> b (attempt 1)"]


def test_a_pool_that_was_passed_over_is_asked_if_it_comes_back_in_time() -> None:
    story = Story(pools={"x": "-a", "y": "b"}, revive_grace_s=1.0)
    story.at(1000.0, request(1))
    assert story.at(1000.1, empty("b")) == []
    assert story.at(1001.0, *comes_up("a")) == ["1 -> a (attempt 2)"]


def test_a_pool_that_comes_back_too_late_is_not_asked() -> None:
    story = Story(pools={"x": "-a", "y": "b"}, revive_grace_s=1.0)
    story.at(1000.0, request(1))
    story.at(1000.25, empty("b"))
    assert story.at(1001.249) == []
    assert story.at(1001.25) == ["1 <- 503 exhausted after 1 attempt; b empty"]
    assert story.at(1001.5, *comes_up("a")) == []


def test_requests_that_wait_for_a_later_pool_go_to_an_earlier_one_that_comes_up() -> None:
    story = Story(pools={"x": "-a", "y": "b"})
    assert story.at(1000.0, request(1), request(2)) == ["1 -> b (attempt 1)"]
    assert story.at(1000.5, *comes_up("a")) == ["2 -> a (attempt 1)"]


def test_an_empty_reply_can_rule_out_the_whole_pool() -> None:
    story = Story(pools={"x": "a b", "y": "c"}, on_empty_next_pool=True)
    story.at(1000.0, request(1))
    assert story.at(1000.1, empty("a")) == ["1 -> c (attempt 2)"]
    assert story.at(1000.2, empty("c")) == [
        "1 <- 503 exhausted after 2 attempts; a empty, c empty",
    ]


def test_a_worker_that_joins_a_pool_which_is_ruled_out_is_not_asked_either() -> None:
    story = Story(pools={"x": "a", "y": "c"}, on_empty_next_pool=True)
    story.at(1000.0, request(1))
    story.at(1000.1, empty("a"), SlotAdded("b", "x"), *comes_up("b"))
    assert story.at(1000.2, empty("c")) == [
        "1 <- 503 exhausted after 2 attempts; a empty, c empty",
    ]


def test_a_death_never_rules_out_the_pool() -> None:
    story = Story(pools={"x": "a b", "y": "c"}, on_empty_next_pool=True)
    story.at(1000.0, request(1))
    assert story.at(1000.1, dies("a")) == ["1 -> b (attempt 2)"]
