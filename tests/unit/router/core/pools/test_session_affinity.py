"""Requests with a key: even shares, least movement, and who waits for whom."""

from collections import Counter

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import Batching, Sticky
from balancer.router.core.events import Reconfigured
from balancer.router.core.pools.session_affinity import Affinity, own_order
from tests.support.core.story import Story, answer, comes_up, dies, empty, garbled, leaves, request

KEYS = [Affinity(f"user-{number}", may_wait=True).key_hash for number in range(10_000)]


def slots(count: int) -> tuple[str, ...]:
    return tuple(f"echo-{number}" for number in range(1, count + 1))


def homes(count: int) -> list[str]:
    """The home of each key among so many slots."""
    return [own_order(key, slots(count))[0] for key in KEYS]


# --- the key's own order -----------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("count", [2, 3, 8, 50])
def test_every_worker_is_the_home_of_as_many_keys(count: int) -> None:
    fair = len(KEYS) / count
    shares = Counter(homes(count))
    assert len(shares) == count
    # Five times the standard deviation of a fair dice.
    assert all(abs(share - fair) < 5 * fair**0.5 for share in shares.values())


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 2, 4, 9])
def test_a_new_worker_takes_its_share_and_no_other_key_moves(count: int) -> None:
    pairs = list(zip(homes(count), homes(count + 1), strict=True))
    moved = [after for before, after in pairs if before != after]
    assert set(moved) == {f"echo-{count + 1}"}
    fair = len(KEYS) / (count + 1)
    assert abs(len(moved) - fair) < 5 * fair**0.5


def test_the_keys_of_a_dead_worker_are_spread_over_all_others() -> None:
    seconds = Counter(
        order[1] for key in KEYS if (order := own_order(key, slots(5)))[0] == "echo-3"
    )
    fair = seconds.total() / 4
    assert set(seconds) == {"echo-1", "echo-2", "echo-4", "echo-5"}
    assert all(abs(share - fair) < 5 * fair**0.5 for share in seconds.values())


def test_the_order_depends_on_neither_the_process_nor_the_order_of_the_slots() -> None:
    order = own_order(Affinity("eve", may_wait=True).key_hash, ("a", "b", "c"))
    assert order == EVES == own_order(Affinity("eve", may_wait=True).key_hash, ("c", "b", "a"))


EVES = ("b", "c", "a")
"""As long as it is the same, a new version finds the sessions where the old one left them."""


# --- the choice of a worker --------------------------------------------------------------------


def test_requests_with_a_key_go_to_its_worker_one_after_another() -> None:
    story = Story("a", "b", "c")
    for number in range(5):
        story.at(1000.0, request(2 * number, key="eve"))
        assert story.at(1000.0, answer("b")) == [f"{2 * number} <- 200 from b"]
        assert story.answer().sticky is Sticky.HIT


def test_an_answer_without_a_key_is_neither_a_hit_nor_moved() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    story.at(1000.0, answer("a"))
    assert story.answer().sticky is None


TWO_POOLS = {"own": "a b", "other": "c d"}


def answered_with_key(story: Story, worker: str) -> Sticky | None:
    """What the answer says if this worker gets the request at once and answers it."""
    assert story.at(story.now, request(1, key="eve"))[-1].startswith(f"1 -> {worker} ")
    story.at(story.now, answer(worker))
    return story.answer().sticky


def test_an_answer_of_a_later_pool_is_a_hit_if_the_first_pool_has_declined() -> None:
    story = Story(pools=TWO_POOLS, on_empty_next_pool=True)
    story.at(1000.0, request(1, key="eve"))
    assert story.at(1000.0, empty("b")) == ["1 -> c (attempt 2)"]
    story.at(1000.0, answer("c"))
    assert story.answer().sticky is Sticky.HIT


def test_an_answer_of_a_later_pool_is_a_hit_if_the_first_pool_has_no_slots() -> None:
    assert answered_with_key(Story(pools={"own": "", "other": "c d"}), "c") is Sticky.HIT


def test_an_answer_of_a_later_pool_is_moved_if_the_first_pool_is_down() -> None:
    story = Story(pools=TWO_POOLS)
    assert answered_with_key(story, "b") is Sticky.HIT
    story.at(1001.0, dies("a"), dies("b"))
    assert answered_with_key(story, "c") is Sticky.MOVED


def test_an_answer_of_an_overflow_pool_is_moved() -> None:
    story = Story(pools=TWO_POOLS, sticky_wait_s=0.0)
    overflow = {"own": PoolSettings(overflow="other")}
    story.at(1000.0, Reconfigured(Limits(sticky_wait_s=0.0), ("own", "other"), overflow))
    assert answered_with_key(story, "b") is Sticky.HIT
    story.at(1001.0, request(8), request(9))
    assert answered_with_key(story, "c") is Sticky.MOVED


def test_a_request_waits_for_its_worker_and_holds_up_nobody() -> None:
    story = Story("a", "b")
    assert story.at(1000.0, request(1, key="eve")) == ["1 -> b (attempt 1)"]
    assert story.at(1000.0, request(2, key="eve")) == []
    assert story.at(1000.0, request(3)) == ["3 -> a (attempt 1)"]
    assert story.at(1000.0, request(4)) == []
    assert story.at(1000.0, answer("a")) == ["3 <- 200 from a", "4 -> a (attempt 1)"]
    assert story.at(1000.0, answer("b")) == ["1 <- 200 from b", "2 -> b (attempt 1)"]


def test_after_the_wait_the_next_in_the_keys_order_gets_the_request() -> None:
    story = Story("a", "b", "c", sticky_wait_s=0.5)
    story.at(1000.0, request(1, key="eve"), request(2, key="eve"))
    assert story.at(1000.4) == []
    assert story.at(1000.5) == ["2 -> c (attempt 1)"]
    story.at(1001.0, answer("c"))
    assert story.answer().sticky is Sticky.MOVED


def test_whoever_is_free_first_takes_a_request_whose_wait_is_over() -> None:
    story = Story("a", "b", sticky_wait_s=0.5)
    story.at(1000.0, request(1, key="eve"), request(2), request(3, key="eve"))
    assert story.at(1000.5) == []
    assert story.at(1001.0, answer("a")) == ["2 <- 200 from a", "3 -> a (attempt 1)"]


def test_a_request_that_gets_its_preferred_worker_has_no_sticky_timer_left() -> None:
    story = Story("a", "b", sticky_wait_s=0.5)
    story.at(1000.0, request(1, key="eve"), request(2, key="eve"))
    assert story.at(1000.2, answer("b"))[-1] == "2 -> b (attempt 1)"
    assert story.at(1002.0) == []


def test_a_wait_is_not_prolonged_by_other_workers() -> None:
    story = Story("a", "b", "-c", "d", sticky_wait_s=0.5)
    story.at(1000.0, request(1, key="eve"), request(2, key="eve"))
    assert story.at(1000.3, dies("d")) == []
    assert story.at(1000.5) == ["2 -> a (attempt 1)"]
    assert story.at(1000.6, *comes_up("c")) == story.at(1002.0) == []


def test_without_a_wait_the_next_worker_is_asked_at_once() -> None:
    story = Story("a", "b", "c", sticky_wait_s=0.0)
    assert story.at(1000.0, request(1, key="eve"), request(2, key="eve")) == [
        "1 -> b (attempt 1)",
        "2 -> c (attempt 1)",
    ]


def test_a_wait_without_end_lasts_until_the_worker_is_free_or_gone() -> None:
    story = Story("a", "b", "c", sticky_wait_s=None)
    story.at(1000.0, request(1, key="eve"), request(2, key="eve"), request(3, key="eve"))
    assert story.at(1009.0, answer("b")) == ["1 <- 200 from b", "2 -> b (attempt 1)"]
    assert story.at(1009.0, dies("b")) == ["2 -> a (attempt 2)", "3 -> c (attempt 1)"]


def test_an_overdue_worker_is_not_waited_for() -> None:
    story = Story("a", "b", "c", sticky_wait_s=None, try_timeout_s=1.0)
    story.at(1000.0, request(1, key="eve", timeout_s=0.5))
    story.at(1000.5)
    assert story.at(1000.6, request(2, key="eve")) == ["2 -> c (attempt 1)"]


def test_an_ejected_worker_is_not_waited_for() -> None:
    story = Story("a", "b", "c", sticky_wait_s=None, ejection_tries=1, ejection_s=60.0)
    story.at(1000.0, request(1, key="eve", once=True))
    assert "b ejected for 60 s" in story.at(1001.0, garbled("b"))
    assert story.at(1002.0, request(2, key="eve")) == ["2 -> c (attempt 1)"]


def test_the_wait_for_a_preferred_worker_takes_at_most_half_of_the_timeout() -> None:
    story = Story("a", "b", sticky_wait_s=60.0)
    story.at(1000.0, request(1, key="eve"), request(2, key="eve", timeout_s=4.0))
    assert story.at(1002.0) == ["2 -> a (attempt 1)"]


def test_after_a_failed_attempt_any_worker_will_do() -> None:
    story = Story("a", "b", "c")
    story.at(1000.0, request(1, key="eve"))
    assert story.at(1000.0, empty("b")) == ["1 -> a (attempt 2)"]
    assert story.at(1000.0, empty("a")) == ["1 -> c (attempt 3)"]


def test_after_a_failed_attempt_the_first_worker_that_is_free_will_do() -> None:
    story = Story("a", "b", "c", sticky_wait_s=None)
    assert len(story.at(1000.0, request(1, key="eve"), request(2), request(3))) == 3
    assert story.at(1000.0, empty("b")) == []
    assert story.at(1001.0, answer("a"))[-1] == "1 -> a (attempt 2)"


def test_a_full_queue_refuses_nobody_whom_another_worker_can_serve() -> None:
    story = Story("a", "b", queue_limit=0, sticky_wait_s=0.05)
    story.at(1000.0, request(1, key="eve"))
    assert story.at(1000.0, request(2, key="eve")) == ["2 -> a (attempt 1)"]
    assert story.at(1000.0, request(3, key="eve")) == ["3 <- 503 queue_full"]


def test_a_full_queue_refuses_a_request_whose_sticky_wait_has_no_limit() -> None:
    story = Story("a", "b", queue_limit=0, sticky_wait_s=None)
    story.at(1000.0, request(1, key="eve"))
    assert story.at(1000.0, request(2, key="eve")) == ["2 <- 503 queue_full"]


@pytest.mark.parametrize("queue_limit", [0, 10])
def test_a_pool_may_have_a_wait_of_its_own(queue_limit: int) -> None:
    story = Story(pools={"own": "a b"})
    settings = {"own": PoolSettings(own_limits=(("sticky_wait_s", 0.5),))}
    story.at(1000.0, Reconfigured(Limits(queue_limit=queue_limit), ("own",), settings))
    assert story.at(1000.0, request(1, key="eve")) == ["1 -> b (attempt 1)"]
    assert story.at(1000.0, request(2, key="eve")) + story.at(1000.5) == ["2 -> a (attempt 1)"]


def test_a_request_that_is_over_waits_no_more() -> None:
    story = Story("a", "b", sticky_wait_s=0.05)
    story.at(1000.0, request(1, key="eve"), request(2, "other", key="eve"), leaves("other"))
    assert story.at(1001.0) == []


def test_a_batch_holds_only_requests_that_its_worker_may_take() -> None:
    story = Story("a", "b", batching=Batching.WHOLE, batch_max=8, sticky_wait_s=None)
    story.at(1000.0, request(1, key="eve"), request(2))
    story.at(1000.0, request(3), request(4, key="eve"), request(5), request(6, key="eve"))
    assert story.at(1000.0, answer("a")) == ["2 <- 200 from a", "3, 5 -> a together"]
    assert story.at(1000.0, answer("b")) == ["1 <- 200 from b", "4, 6 -> b together"]
