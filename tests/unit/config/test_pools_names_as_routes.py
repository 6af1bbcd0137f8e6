"""With HTTP, the names that select a pool become its routes."""

import pytest

from balancer.config.pools import PoolConfig, with_names_as_routes


def pool(name, handler, **options):
    return PoolConfig(name=name, handler=handler, **options)


@pytest.mark.parametrize(
    ("pools", "expected"),
    [
        ([pool("a", "m:f"), pool("far", None)], ["f a", "far"]),
        ([pool("f", "cache:f"), pool("f_2", "source:f")], ["f", "f f_2"]),
        ([pool("a", "m:f"), pool("b", "m:g"), pool("c", "n:f")], ["f a", "g b", "f c a"]),
        ([pool("a", "m:f", weight=1), pool("b", "n:f", weight=1)], ["f a", "f b"]),
        ([pool("a", "m:f"), pool("b", "m:g", routes=("f", ""))], ["a", "f"]),
        ([pool("b", "m:g", routes=("f", "")), pool("a", "m:f")], ["f", "f a"]),
    ],
)
def test_each_pool_gets_the_names_that_select_it(pools, expected):
    routes = [one.routes for one in with_names_as_routes(pools)]
    assert routes == [(*names.split(), "") for names in expected]
