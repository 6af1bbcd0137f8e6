"""A slow request gets a second worker, if one is idle and nobody waits. The first answer counts."""

from collections.abc import Callable
from typing import Any

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Batching
from balancer.router.core.events import Event, Reconfigured
from balancer.router.core.timer_events import HedgeDue
from tests.support.core.story import (
    POOL,
    Story,
    answer,
    comes_up,
    dies,
    done,
    empty,
    garbled,
    leaves,
    request,
    say,
)


def hedging_story(*workers: str, **settings: Any) -> Story:
    """Every request may be hedged after 10 ms."""
    usual = {"hedge_after": 0.01, "tries_per_hedge": 1, "try_timeout_s": 1.0}
    return Story(*workers, **usual | settings)


def test_a_slow_request_is_answered_by_the_second_worker() -> None:
    story = hedging_story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1000.009) == []
    assert story.at(1000.01) == ["1 -> b beside a (attempt 2)"]
    assert story.at(1000.015, answer("b")) == ["1 <- 200 from b after 2 attempts; a hedged"]
    assert story.at(1000.1, answer("a")) == ["reply of a to 1 dropped"]
    assert story.at(1000.1, request(2)) == ["2 -> a (attempt 1)"]


def test_the_first_worker_may_be_faster_after_all() -> None:
    story = hedging_story("a", "b")
    story.at(1000.0, request(1))
    story.at(1000.01)
    assert story.at(1000.015, answer("a")) == ["1 <- 200 from a after 2 attempts; a hedged"]
    assert story.at(1000.02, answer("b")) == ["reply of b to 1 dropped"]


def test_without_the_option_a_slow_request_has_one_worker() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1009.9) == []


# --- when not ----------------------------------------------------------------------------------


def test_a_request_marked_once_is_not_hedged() -> None:
    story = hedging_story("a", "b")
    story.at(1000.0, request(1, once=True))
    assert story.at(1000.5) == []


def test_a_request_with_a_key_is_not_hedged() -> None:
    story = hedging_story("a", "b")
    story.at(1000.0, request(1, key="eve"))
    assert story.at(1000.5) == []


def test_a_request_is_not_hedged_while_another_waits_for_the_worker_of_its_key() -> None:
    story = hedging_story("a", "b", "c", sticky_wait_s=None)
    assert len(story.at(1000.0, request(1, key="eve"), request(2, key="eve"), request(3))) == 2
    assert story.at(1000.5) == []


def test_a_request_is_hedged_only_once() -> None:
    story = hedging_story("a", "b", "c")
    for number in (7, 8, 9):  # enough attempts for more than one hedge
        story.at(1000.0, request(number))
        story.at(1000.0, answer("a"))
    story.at(1000.0, request(1))
    assert story.at(1000.5) == ["1 -> b beside a (attempt 2)"]


def test_a_request_that_has_killed_a_worker_is_not_hedged() -> None:
    story = hedging_story("a", "b", "c")
    story.at(1000.0, request(1))
    assert story.at(1000.005, dies("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.5) == []


def test_a_batch_is_not_hedged() -> None:
    story = hedging_story("a", "-b", batching=Batching.WHOLE, batch_max=2)
    story.at(1000.0, request(1))
    story.at(1000.001, request(2), request(3))
    assert story.at(1000.002, answer("a")) == ["1 <- 200 from a", "2, 3 -> a together"]
    story.at(1000.003, *comes_up("b"))
    assert story.at(1000.5) == []


def test_all_workers_are_busy_so_the_request_is_looked_at_again_when_it_is_twice_as_old() -> None:
    story = hedging_story("a", "b")
    story.at(1000.0, request(1), request(2))
    assert story.at(1000.01) == []
    story.at(1000.011, answer("b"))
    assert story.at(1000.019) == []
    assert story.at(1000.021) == ["1 -> b beside a (attempt 2)"]


def test_a_waiting_request_gets_an_idle_worker_before_a_hedge() -> None:
    """Both timers are due when the balancer looks at the clock. By the first one, request 3 need
    not wait for the worker ``a`` any more."""
    story = hedging_story(pools={"x": "a", "y": "b c"}, hedge_after=0.1)
    story.at(1000.0, request(1))
    assert story.at(1000.0, empty("a")) == ["1 -> b (attempt 2)"]
    story.at(1000.0, request(2, once=True, try_timeout_s=0.09), request(3))
    actions = [say(action) for action in story.core.expire(1000.11)]
    assert "3 -> c (attempt 1)" in actions
    assert not any("beside" in action for action in actions)


def test_one_request_in_fifty_is_hedged() -> None:
    story = hedging_story("a", "b", tries_per_hedge=50)
    hedged = 0
    for number in range(1, 501):
        story.at(1000.0 + number, request(number))
        hedged += story.at(1000.5 + number) != []
        story.at(1000.6 + number, answer("a"), answer("b"))
    assert hedged == 10


# --- one of the two fails ----------------------------------------------------------------------


@pytest.mark.parametrize("how", [dies, garbled, empty])
@pytest.mark.parametrize(("failed", "other"), [("a", "b"), ("b", "a")])
def test_if_one_attempt_of_a_hedged_request_fails_the_other_goes_on(
    failed: str, other: str, how: Callable[[str], Event]
) -> None:
    story = hedging_story("a", "b", "c")
    story.at(1000.0, request(1))
    story.at(1000.01)
    assert story.at(1000.02, how(failed)) == []
    [ended] = story.failed_attempts()
    assert (ended.worker.slot, ended.took_s) == (
        failed,
        pytest.approx(0.02 if failed == "a" else 0.01),
    )
    assert story.at(1000.5) == []
    story.at(1000.6, answer(other))
    assert story.answer().worker.slot == other


def test_if_both_fail_the_next_worker_is_asked() -> None:
    story = hedging_story("a", "b", "c")
    story.at(1000.0, request(1))
    story.at(1000.01)
    story.at(1000.02, garbled("b"))
    assert story.at(1000.03, dies("a")) == ["1 -> c (attempt 3)"]
    assert story.at(1000.04, answer("c")) == ["1 <- 200 from c after 3 attempts; b garbled, a died"]


def test_both_attempts_of_a_hedged_request_get_their_whole_timeout() -> None:
    story = hedging_story("a", "b")
    story.at(1000.0, request(1))
    story.at(1000.01)
    assert story.at(1001.0) == ["kill a for 1"]
    assert story.at(1001.009) == []
    assert story.at(1001.011)[0] == "kill b for 1"


def test_a_hedged_request_goes_on_only_when_both_killed_workers_have_ended() -> None:
    story = hedging_story(*"abcdefg", ends_killed=False)
    story.at(1000.0, request(1))
    story.at(1000.01)
    assert story.at(1001.02) == ["kill a for 1", "kill b for 1"]
    assert story.at(1001.03, dies("a")) == []
    assert story.at(1001.04, dies("b")) == ["1 -> c (attempt 3)"]


def test_a_worker_that_was_slow_is_not_blamed() -> None:
    story = hedging_story("a", "b", ejection_tries=1)
    story.at(1000.0, request(1))
    story.at(1000.01)
    story.at(1000.02, answer("b"))
    assert story.at(1000.9, answer("a")) == ["reply of a to 1 dropped"]
    assert story.at(1009.0, request(2)) == ["2 -> a (attempt 1)"]


def test_a_deadline_lists_both_attempts() -> None:
    story = hedging_story("a", "b", deadline_s=0.5)
    story.at(1000.0, request(1))
    assert story.at(1000.5) == [
        "1 -> b beside a (attempt 2)",
        "1 <- 504 deadline after 2 attempts; a timeout, b timeout; may have run",
    ]


def test_both_workers_of_a_hedged_request_go_on_after_its_client_has_left() -> None:
    story = hedging_story("a", "b")
    story.at(1000.0, request(1))
    story.at(1000.01)
    assert story.at(1000.02, leaves("client")) == ["1 forgotten"]
    assert story.at(1000.03, answer("a"), answer("b")) == [
        "reply of a to 1 dropped",
        "reply of b to 1 dropped",
    ]


def test_work_that_is_done_is_not_begun_a_third_time() -> None:
    story = hedging_story(pools={"x": "a b c", "y": "d"})
    story.at(1000.0, request(1))
    story.at(1000.01)
    assert story.at(1000.02, done("a")) == []
    story.at(1000.03, request(2))
    story.at(1000.035, answer("a"))
    assert story.at(1000.5) == []


# --- configuration -----------------------------------------------------------------------------


def test_hedging_can_be_switched_on_and_off_while_requests_run() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    limits = Limits(hedge_after=0.01, tries_per_hedge=1)
    story.at(1000.1, Reconfigured(limits, (POOL,)))
    story.at(1000.2, answer("a"), request(2))
    assert story.at(1000.21) == ["2 -> b beside a (attempt 2)"]
    story.at(1000.3, answer("a"), answer("b"), request(3), Reconfigured(Limits(), (POOL,)))
    assert story.at(1000.9) == []


def test_a_timer_of_a_pool_that_is_not_hedged_is_ignored() -> None:
    assert Story("a").at(1000.0, HedgeDue(POOL)) == []
