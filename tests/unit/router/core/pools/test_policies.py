"""The policies by which a pool chooses among its idle workers."""

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import Policy, PoolSettings
from balancer.router.core.events import Reconfigured
from tests.support.core.story import (
    POOL,
    Story,
    answer,
    comes_up,
    dies,
    empty,
    forwarded_to,
    request,
)


def with_policy(policy: Policy) -> Story:
    story = Story("a", "b", "c")
    story.at(1000.0, Reconfigured(Limits(), (POOL,), {POOL: PoolSettings(policy=policy)}))
    return story


def asked(story: Story, times: dict[str, float], count: int) -> str:
    """The workers that get lone requests, one after the other, if each takes its time."""
    workers, now = "", story.now
    for number in range(1, count + 1):
        [line] = story.at(now, request(number))
        worker = line.split()[2]
        now += times[worker]
        story.at(now, answer(worker))
        workers += worker
    return workers


def test_the_latest_worker_gets_all_lone_requests_by_default() -> None:
    assert len(set(asked(with_policy(Policy.RECENT), {"a": 1.0, "b": 1.0, "c": 1.0}, 9))) == 1


def test_all_workers_take_turns() -> None:
    turns = asked(with_policy(Policy.ROUND_ROBIN), {"a": 1.0, "b": 2.0, "c": 3.0}, 9)
    assert len(set(turns[:3])) == 3
    assert turns == turns[:3] * 3


def test_the_fastest_worker_gets_nearly_all_and_the_others_are_tried_again() -> None:
    turns = asked(with_policy(Policy.FASTEST), {"a": 1.0, "b": 0.1, "c": 0.5}, 1000)
    assert turns.count("b") > 950
    assert turns[100:].count("a") > 2


def test_one_slow_request_does_not_make_the_fastest_worker_slow() -> None:
    story = with_policy(Policy.FASTEST)
    assert asked(story, {"a": 0.1, "b": 0.2, "c": 0.5}, 5)[3:] == "aa"
    assert asked(story, {"a": 0.3, "b": 0.2, "c": 0.5}, 2) == "aa"


@pytest.mark.parametrize("policy", [Policy.FASTEST, Policy.ROUND_ROBIN])
def test_a_new_process_is_asked_last(policy: Policy) -> None:
    story = with_policy(policy)
    asked(story, {"a": 0.1, "b": 0.2, "c": 0.5}, 3)
    story.at(1001.0, dies("a"), *comes_up("a#2"))
    lines = story.at(1002.0, request(7), request(8), request(9))
    assert lines[-1] == "9 -> a#2 (attempt 1)"


def test_a_worker_that_fails_quickly_is_not_the_fastest() -> None:
    story = with_policy(Policy.FASTEST)
    now, turns = 1000.0, []
    for number in range(1, 200):
        worker = forwarded_to(story.at(now, request(number)))
        now += 0.001 if worker == "a" else 0.1
        story.at(now, answer(worker, status=500 if worker == "a" else 200))
        turns.append(worker)
    assert turns[10:].count("a") < 20


@pytest.mark.parametrize(("is_left", "next_one"), [(True, "c"), (False, "b")])
def test_a_pool_decides_for_itself_where_a_declined_request_goes(is_left, next_one):
    story = Story(pools={"x": "a b", "y": "c"})
    settings = {"x": PoolSettings(own_limits=(("on_empty_next_pool", is_left),))}
    story.at(1000, Reconfigured(Limits(on_empty_next_pool=not is_left), ("x", "y"), settings))
    assert story.at(1000, request(1), empty("a"))[-1] == f"1 -> {next_one} (attempt 2)"
