"""Which clusters refuse a call by a name that they do not know."""

import pytest

from balancer.core.default_limits import Limits
from balancer.core.events import Reconfigured
from balancer.core.pool_settings import PoolSettings
from balancer.core.pools.all_pools import Pools
from balancer.core.pools.routes import Routes
from tests.support.core.story import Story, request

DELETE = PoolSettings(handler_name="delete")
PREVIEW = PoolSettings(handler_name="preview")


def routes_of(*pools: PoolSettings) -> Routes:
    settings = {f"pool{number}": pool for number, pool in enumerate(pools)}
    return Routes(Pools(settings, settings).order)


def test_several_handlers_know_only_the_names_of_handlers_and_pools() -> None:
    names = ["delete", "preview", "pool1", "preveiw", None]
    assert [*filter(routes_of(DELETE, PREVIEW).is_unknown_name, names)] == ["preveiw"]


@pytest.mark.parametrize(
    "others",
    [
        [],
        [DELETE],
        [PREVIEW, PoolSettings()],
        [PREVIEW, PoolSettings(weight=1)],
        [PoolSettings(handler_name="preview", routes=("*",))],
    ],
)
def test_other_clusters_do_not_check_names(others: list[PoolSettings]) -> None:
    assert not routes_of(DELETE, *others).is_unknown_name("predict")


def test_an_unknown_name_is_refused_once_all_handlers_have_loaded() -> None:
    loading = PoolSettings(handler_name="preview", routes=("*",))
    story = Story(pools={"one": "a", "two": "-b"}, settings={"one": DELETE, "two": loading})
    assert story.at(1000.0, request(1, route="preveiw", is_by_name=True)) == []
    loaded = Reconfigured(Limits(), ("one", "two"), {"one": DELETE, "two": PREVIEW})
    assert "404" in story.at(1000.0, loaded)[0]
