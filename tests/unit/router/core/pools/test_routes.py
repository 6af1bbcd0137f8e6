"""A request goes to the pools that serve its route, the closest match first."""

import random
from collections import Counter

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import PoolSettings
from balancer.router.core.events import Reconfigured, SlotAdded, SlotRetired
from balancer.router.core.pools.all_pools import Pools
from balancer.router.core.pools.routes import ROUTES_KEPT_MAX, Routes
from balancer.router.core.pools.session_affinity import Affinity
from tests.support.core.story import Story, answer, comes_up, dies, empty, request


def settings(routes):
    return {name: PoolSettings(routes=one, handler_name="work") for name, one in routes.items()}


def pools_for(route, **routes):
    found = Routes(Pools(routes, settings(routes)).order).assign(route)
    return " ".join(pool.name for pool in found)


@pytest.mark.parametrize(
    ("route", "expected"),
    [
        ("img/thumb", "thumb img all"),
        ("img/large", "img all"),
        ("img/", "img all"),
        ("img", "all"),
        ("thumb", "thumb all"),
        ("a.png", "all png"),
        (".png", "all png"),
        (None, "plain"),
    ],
)
def test_the_closest_match_is_first(route, expected):
    routes = {
        "plain": (),
        "all": ("*",),
        "img": ("img/*",),
        "png": ("*.png",),
        "thumb": ("img/thumb", "thumb"),
    }
    assert pools_for(route, **routes) == expected


def test_a_whole_route_is_closer_than_one_with_a_star():
    assert pools_for("thumb", any=("thumb*",), whole=("thumb",)) == "whole any"


def test_the_parts_around_a_star_may_not_overlap_in_a_route():
    assert pools_for("aba", x=("ab*ba",)) == ""
    assert pools_for("abba", x=("ab*ba",)) == "x"


def named(**handlers):
    return {pool: PoolSettings(handler_name=name) for pool, name in handlers.items()}


@pytest.mark.parametrize(("pattern", "expected"), [("img/*", "plain"), ("pre*", "images")])
def test_a_handler_answers_to_its_name_unless_a_pattern_matches_it(pattern, expected):
    pools = named(plain="preview", other="delete") | settings({"images": (pattern,)})
    routes = Routes(Pools(pools, pools).order)
    assert [pool.name for pool in routes.assign("preview")] == [expected]
    assert routes.assign("missing") == ()


@pytest.mark.slow
def test_a_route_gets_exactly_the_pools_whose_patterns_match():
    source = random.Random(7)

    def text(letters, most):
        return "".join(source.choice(letters) for _ in range(source.randrange(1, most)))

    def matches(pattern, route):
        if "*" not in pattern:
            return pattern == route
        start, end = pattern.split("*")
        middles = (route[i:j] for i in range(len(route) + 1) for j in range(i, len(route) + 1))
        return any(start + middle + end == route for middle in middles)

    for _ in range(2000):
        patterns = [text("ab", 4), text("ab", 3) + "*", "*" + text("ab", 3), "a*b"]
        route = text("ab", 6)
        named = {f"p{number}": (pattern,) for number, pattern in enumerate(patterns)}
        expected = {name for name, (pattern,) in named.items() if matches(pattern, route)}
        assert set(pools_for(route, **named).split()) == expected


def test_the_memory_for_the_routes_of_clients_is_bounded():
    routes = Routes(Pools(["a"], settings({"a": ("*",)})).order)
    for number in range(3 * ROUTES_KEPT_MAX):
        assert routes.assign(str(number))
        assert len(routes._found) <= ROUTES_KEPT_MAX


def routed(**routes):
    story = Story(pools={"images": "a b", "texts": "c"})
    story.at(1000.0, Reconfigured(Limits(), ("images", "texts"), settings(routes)))
    return story


def test_a_request_goes_to_the_pool_of_its_route_and_no_other():
    story = routed(images=("img/*",), texts=("text",))
    assert story.at(1000.0, request(1, route="text")) == ["1 -> c (attempt 1)"]
    assert story.at(1000.0, request(2, route="text"), request(3, route="img/a")) == [
        "3 -> a (attempt 1)"
    ]
    assert story.at(1001.0, answer("c")) == ["1 <- 200 from c", "2 -> c (attempt 1)"]
    assert story.at(1002.0, empty("c")) == ["2 <- 503 exhausted after 1 attempt; c empty"]


def test_a_request_without_a_pool_is_refused_at_once():
    story = routed(images=("img/*",), texts=("text",))
    assert story.at(1000.0, request(1, route="sound")) == ["1 <- 404 no_route"]
    assert story.actions[0].detail == (
        "the request's route is 'sound'; the pools serve the routes img/*, text: use one of these, "
        "or give a pool that route with its option 'name' or 'routes'"
    )
    assert story.at(1000.0, request(2)) == ["2 <- 404 no_route"]
    assert (
        story.actions[0].detail
        == "the request names no route; the pools serve the routes img/*, text: name one with "
        "route= or call.NAME(), with --route, or in a header frame"
    )


def test_waiting_requests_follow_the_routes_of_a_new_configuration():
    story = routed(images=("img",), texts=("text",))
    story.at(1000.0, request(1, route="text"), request(2, route="text"))
    changed = Reconfigured(Limits(), ("images", "texts"), settings({"images": ("text",)}))
    assert story.at(1001.0, changed) == ["2 -> a (attempt 1)"]


def weighted(**weights):
    return {
        name: PoolSettings(weight=weight, handler_name="work") for name, weight in weights.items()
    }


def turns(count, **weights):
    routes = Routes(Pools(weights, weighted(**weights)).order)
    return [routes.assign(None)[0].name for _ in range(count)]


def test_pools_with_weights_take_turns_without_bursts():
    assert "".join(turns(8, a=3, b=1)) == "aabaaaba"
    assert "".join(turns(7, a=5, b=1, c=1)) == "aabacaa"


@pytest.mark.slow
@pytest.mark.parametrize("weights", [{"a": 95, "b": 5}, {"a": 3, "b": 1}, {"a": 1, "b": 7, "c": 2}])
def test_weights_hold_at_every_moment(weights):
    total, given = sum(weights.values()), dict.fromkeys(weights, 0)
    for number, name in enumerate(turns(10_000, **weights), 1):
        given[name] += 1
        for pool, weight in weights.items():
            assert abs(given[pool] - number * weight / total) < len(weights)


def keys_by_pool(**weights):
    """Which pool gets each of 10,000 keys."""
    routes = Routes(Pools(weights, weighted(**weights)).order)
    affinities = [Affinity(f"user-{number}", may_wait=True) for number in range(10_000)]
    return [routes.assign(None, affinity)[0].name for affinity in affinities]


@pytest.mark.slow
def test_pools_with_weights_share_the_keys_and_each_key_stays():
    before = keys_by_pool(old=3, new=1)
    assert keys_by_pool(old=3, new=1) == before
    assert abs(before.count("new") / 10_000 - 1 / 4) < 0.02
    after = keys_by_pool(old=3, new=2)
    assert abs(after.count("new") / 10_000 - 2 / 5) < 0.02
    moves = {pair for pair in zip(before, after, strict=True) if pair[0] != pair[1]}
    assert moves == {("old", "new")}, "a higher weight takes keys, and gives none away"
    assert set(keys_by_pool(old=1, new=0)) == {"old"}


@pytest.mark.slow
def test_the_order_of_the_pools_moves_no_key():
    for weights in ({"a": 0, "b": 0}, {"a": 2, "b": 2}):
        assert keys_by_pool(**weights) == keys_by_pool(**dict(reversed(weights.items())))


def test_a_pool_with_the_weight_0_is_asked_only_if_the_others_are_down():
    story = Story(pools={"old": "a", "new": "-b"})
    story.at(1000.0, Reconfigured(Limits(), ("old", "new"), weighted(old=0, new=1)))
    assert story.at(1000.0, request(1)) == ["1 -> a (attempt 1)"]
    story.at(1001.0, answer("a"), *comes_up("b"))
    assert story.at(1002.0, request(2), request(3)) == ["2 -> b (attempt 1)"]


def test_the_requests_of_a_pool_that_is_down_go_to_the_one_with_the_highest_weight():
    story = Story(pools={"spare": "s", "new": "n", "old": "o", "gone": "-g"})
    weights = weighted(spare=0, new=1, old=9, gone=10)
    story.at(1000.0, Reconfigured(Limits(), tuple(weights), weights))
    asked = []
    for number in range(20):
        asked += story.at(1000.0, request(number))
        story.at(1000.0, answer(asked[-1].split()[2]))
    assert Counter(line.split()[2] for line in asked) == {"o": 19, "n": 1}


def test_a_request_waits_for_the_pool_whose_turn_it_is_and_fails_over_to_the_other():
    story = Story(pools={"old": "a", "new": "b"})
    story.at(1000.0, Reconfigured(Limits(), ("old", "new"), weighted(old=1, new=1)))
    assert story.at(1000.0, request(1), request(2), request(3)) == [
        "1 -> a (attempt 1)",
        "2 -> b (attempt 1)",
    ]
    assert story.at(1001.0, answer("b")) == ["2 <- 200 from b"]
    assert story.at(1002.0, dies("a")) == ["1 -> b (attempt 2)"]


def test_after_a_change_of_the_weights_no_pool_has_turns_left():
    weights = Pools("ab", weighted(a=99, b=1))
    routes = Routes(weights.order)
    assert [routes.assign(None)[0].name for _ in range(48)].count("b") == 0
    weights.arrange("ab", weighted(a=1, b=0))
    routes.update(weights.order)
    assert {routes.assign(None)[0].name for _ in range(48)} == {"a"}


def test_a_pool_that_is_about_to_go_keeps_its_routes():
    story = Story(pools={"img": "a", "text": "b"})
    story.at(1000.0, Reconfigured(Limits(), ("img", "text"), settings({"img": ("img/*",)})))
    story.at(1001.0, request(1))
    story.at(1002.0, Reconfigured(Limits(), ("text",), {}))
    assert story.at(1003.0, request(2, route="img/a")) == ["2 -> a (attempt 1)"]
    assert story.at(1004.0, request(3)) == []


def test_a_waiting_request_keeps_its_turn_when_a_reload_changes_the_weights():
    story = Story(pools={"one": "a", "two": "b"})
    story.at(1000.0, Reconfigured(Limits(), ("one", "two"), weighted(one=1, two=1)))
    assert len(story.at(1000.0, *map(request, range(1, 5)))) == 2
    story.at(1001.0, Reconfigured(Limits(), ("one", "two"), weighted(one=9, two=1)))
    assert story.at(1002.0, answer("b")) == ["2 <- 200 from b", "4 -> b (attempt 1)"]


def test_a_waiting_request_with_a_key_goes_to_the_new_pool_of_its_key():
    old, new = {"heavy": 9, "one": 1, "two": 1}, {"one": 1, "two": 1}
    pairs = enumerate(zip(keys_by_pool(**old), keys_by_pool(**new), strict=True))
    key = next(f"user-{number}" for number, pair in pairs if pair == ("heavy", "two"))
    story = Story(pools={"heavy": "c", "one": "a", "two": "b"})
    story.at(1000.0, Reconfigured(Limits(), tuple(old), weighted(**old)))
    assert story.at(1000.0, request(1, key=key), request(2, key=key)) == ["1 -> c (attempt 1)"]
    removed = Reconfigured(Limits(), tuple(new), weighted(**new)), SlotRetired("c")
    assert story.at(1000.0, *removed) == ["2 -> b (attempt 1)"]


def without_image_pool():
    """Two pools with weights, and one with a route and a weight that a reload has removed. Its last
    worker has one request, and another one waits."""
    old = weighted(one=1, two=1, heavy=2) | settings({"img": ("img/*",)})
    story = Story(pools={"one": "a", "two": "b", "heavy": "c", "img": "d"})
    story.at(1000.0, Reconfigured(Limits(), tuple(old), old))
    story.at(1001.0, request(1, route="img/a"), request(2, route="img/a"))
    new = weighted(one=1, two=1) | settings({"text": ("text",)})
    story.at(1002.0, Reconfigured(Limits(), tuple(new), new))
    return story


def test_a_pool_that_a_reload_has_removed_serves_no_route_after_its_last_worker():
    story = without_image_pool()
    assert story.at(1003.0, SlotRetired("d")) == ["2 <- 404 no_route"]
    assert story.at(1004.0, request(3, route="img/a")) == ["3 <- 404 no_route"]
    assert story.at(1005.0, answer("d")) == ["1 <- 200 from d", "d released"]


def test_a_pool_that_a_reload_has_removed_takes_no_turns_after_its_last_worker():
    story = without_image_pool()
    story.at(1003.0, SlotRetired("c"))
    asked = []
    for number in range(10, 30):
        asked += [line.split()[2] for line in story.at(1004.0, request(number))]
        story.at(1004.0, answer(asked[-1]))
    assert Counter(asked) == {"a": 10, "b": 10}


def test_a_pool_without_workers_that_a_reload_removes_is_gone_at_once_and_may_come_back():
    story = routed(images=("img/*",), texts=("text",))
    story.at(1001.0, SlotRetired("a"), SlotRetired("b"))
    assert story.at(1002.0, request(1, route="img/a")) == ["1 <- 503 no_workers"]
    story.at(1003.0, Reconfigured(Limits(), ("texts",), settings({"texts": ("text",)})))
    assert story.at(1004.0, request(2, route="img/a")) == ["2 <- 404 no_route"]
    story.at(1005.0, SlotAdded("a", "images"), *comes_up("a#2"))
    assert story.at(1006.0, request(3, route="img/a")) == ["3 -> a#2 (attempt 1)"]
