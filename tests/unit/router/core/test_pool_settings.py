"""Each pool may have limits of its own. An attempt has those of the pool that runs it."""

from dataclasses import replace

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import NO_SETTINGS, PoolSettings
from balancer.protocol.vocabulary import Batching
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import Reconfigured
from tests.faults.simulation.simulator import play
from tests.faults.simulation.worlds.lanes import play_lanes
from tests.faults.simulation.worlds.ranges import play_ranges
from tests.faults.simulation.worlds.streaming import play_streaming
from tests.support.core.story import START, Story, answer, request

QUICK = {"try_timeout_s": 2.0, "has_default_limit": False}
SLOW = {"try_timeout_s": 20.0, "has_default_limit": False}


def own(**limits) -> PoolSettings:
    return PoolSettings(own_limits=tuple(limits.items()))


def two_pools(first, second, **limits) -> Story:
    settings = {"x": own(**first), "y": own(**second)}
    return Story(pools={"x": "a", "y": "b"}, settings=settings, **limits)


def test_a_request_that_fails_over_has_the_time_of_each_pool_in_turn() -> None:
    story = two_pools(QUICK, SLOW)
    story.at(START, request(1))
    assert story.at(START + 1.9) == []
    assert story.at(START + 2) == ["kill a for 1", "1 -> b (attempt 2)"]
    assert story.actions[-1].expires_at == START + 22
    assert story.at(START + 21.9) == []
    story.at(START + 21.9, answer("b"))
    assert story.answer().attempts == 2


def test_a_calls_timeout_extends_the_limit_only_in_a_pool_that_has_set_none() -> None:
    story = two_pools(QUICK, {}, has_default_limit=True)
    story.at(START, request(1, timeout_s=60.0))
    assert story.at(START + 2) == ["kill a for 1", "1 -> b (attempt 2)"]
    assert story.at(START + 59.9) == []


def test_a_call_that_asks_for_the_try_timeout_of_the_cluster_gets_it_in_a_slower_pool() -> None:
    story = two_pools(SLOW, {}, try_timeout_s=2.0)
    story.at(START, request(1, try_timeout_s=2.0))
    assert story.actions[-1].expires_at == START + 2


def test_only_the_pool_with_a_batch_max_gets_batches() -> None:
    settings = {name: PoolSettings(routes=(name,)) for name in "xy"}
    settings["x"] = replace(settings["x"], own_limits=(("batch_max", 2), ("batch_wait_s", 1.0)))
    story = Story(pools={"x": "a", "y": "b"}, settings=settings, batching=Batching.WHOLE)
    assert story.at(START, request(1, route="x"), request(2, route="y")) == ["2 -> b (attempt 1)"]
    story.at(START, request(3, route="x"))
    assert [one.request for one in story.actions[-1].forwards] == [1, 3]


def test_a_reload_changes_the_limits_of_a_pool_for_new_attempts() -> None:
    story = two_pools(QUICK, SLOW)
    story.at(START, Reconfigured(Limits(try_timeout_s=7.0), ("x", "y")), request(1))
    assert story.actions[-1].expires_at == START + 7


def moved_to_pools(limits, pools, settings):
    """Return limits and settings in which each pool has the values of ``limits`` as its own, and
    the cluster has other ones."""
    others = {
        "try_timeout_s": limits.try_timeout_s / 7,
        "has_default_limit": not limits.has_default_limit,
        "batch_max": 1 if limits.batch_max > 1 else 5,
        "batch_wait_s": 0.0 if limits.batch_wait_s else 0.3,
    }
    values = tuple((name, getattr(limits, name)) for name in others)
    moved = {name: replace(settings.get(name, PoolSettings()), own_limits=values) for name in pools}
    return replace(limits, **others), moved


class WithTwin(Dispatcher):
    """Gives each event to a second core, too, whose pools set the limits that this one has for the
    cluster. Both must do the same."""

    def __init__(self, limits, pools, settings=NO_SETTINGS) -> None:
        self._names = list(pools)
        super().__init__(limits, self._names, settings)
        other, moved = moved_to_pools(limits, self._names, settings)
        self._twin = Dispatcher(other, self._names, moved)

    def step(self, event, now):
        for_twin = event
        if isinstance(event, Reconfigured):
            other, moved = moved_to_pools(event.limits, event.pools, event.settings)
            for_twin = Reconfigured(other, event.pools, moved)
        return self._agreed(super().step(event, now), self._twin.step(for_twin, now))

    def expire(self, now):
        return self._agreed(super().expire(now), self._twin.expire(now))

    def _agreed(self, actions, of_twin):
        assert (actions, self.next_deadline()) == (of_twin, self._twin.next_deadline())
        return actions


@pytest.mark.slow
@pytest.mark.parametrize(
    ("play_seed", "seeds"), [(play, 12), (play_streaming, 4), (play_lanes, 6), (play_ranges, 4)]
)
def test_limits_that_the_pools_set_act_like_those_of_the_cluster(play_seed, seeds) -> None:
    for seed in range(seeds):
        result = play_seed(seed, WithTwin)
        assert result.error is None, f"{play_seed.__name__}({seed})"
        assert result.requests
