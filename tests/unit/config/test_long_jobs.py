"""The limits that are left unset grow with ``try_timeout``."""

import tomllib
from dataclasses import replace

import pytest

from balancer.config.json_and_toml import to_toml
from balancer.config.loading import from_options
from tests.unit.config.configuring import refusal

WEEK_S = 168 * 3600


def config_of(options, *pools, **keywords):
    return from_options([{"handler": "a:b", **pool} for pool in pools or [{}]], options, **keywords)


def times_s(config):
    return config.limits.deadline_s, config.limits.deadline_max_s, config.drain_timeout_s


@pytest.mark.parametrize(
    ("options", "expected_s", "items_share"),
    [
        ({"try_timeout": "29s"}, (100, 300, 25), 4 / 5),
        ({"try_timeout": "30s"}, (100, 300, 100), 2 / 3),
        ({"try_timeout": "40s"}, (120, 300, 120), 2 / 3),
        ({"try_timeout": "10m"}, (1800, 1800, 1800), 2 / 3),
        ({"try_timeout": "100h"}, (WEEK_S, WEEK_S, WEEK_S), 2 / 3),
        ({"try_timeout": "10m", "deadline_max": "15m"}, (900, 900, 900), 2 / 3),
        ({"try_timeout": "10m", "drain_timeout": "0s"}, (1800, 1800, 0), 4 / 5),
        ({"try_timeout": "10m", "deadline": "30m"}, (1800, 1800, 25), 4 / 5),
        ({"deadline": "1h"}, (3600, 3600, 25), 4 / 5),
    ],
)
def test_only_unset_limits_grow(options, expected_s, items_share):
    config = config_of(options)
    assert times_s(config) == expected_s
    assert config.items_share_of_drain == pytest.approx(items_share)
    printed = tomllib.loads(to_toml(config))
    assert from_options(printed.pop("pool"), printed) == config


@pytest.mark.parametrize(
    ("options", "pool", "is_embedded", "fix"),
    [
        ({}, {}, False, "set --try-timeout {}"),
        ({"try_timeout": "1m"}, {}, True, "set Cluster(try_timeout=...) {}"),
        ({}, {"try_timeout": "1m"}, True, "set try_timeout in the pool 'b' {}"),
        ({"deadline": "1m"}, {}, False, "set --try-timeout {} (raise --deadline with it)"),
    ],
)
def test_the_fix_is_spelt_for_its_reader(options, pool, is_embedded, fix):
    config = replace(config_of(options, pool), is_embedded=is_embedded)
    assert config.pool_settings()["b"].fix_for_long_jobs == fix.format("above your longest job")


def test_the_slowest_pool_counts():
    assert times_s(config_of({"try_timeout": "1m"}, {}, {"try_timeout": "2m"})) == (360, 360, 360)


def test_a_slow_pool_does_not_raise_the_limit_of_another():
    config = config_of({}, {}, {"try_timeout": "10m"})
    assert [config.for_pool(pool).limits.try_timeout_s for pool in config.pools] == [30, 600]
    assert config.limits.deadline_s == 1800


def test_a_try_timeout_that_no_pool_uses_does_not_count():
    assert times_s(config_of({"try_timeout": "1h"}, {"try_timeout": "5s"})) == (100, 300, 25)


def test_an_unset_maximum_allows_the_timeout_of_a_cluster():
    assert times_s(config_of({}, call_timeout_s=3600)) == (100, 3600, 25)
    assert times_s(config_of({}, call_timeout_s=10**6)) == (100, WEEK_S, 25)
    assert times_s(config_of({"deadline_max": "1m"}, call_timeout_s=3600)) == (60, 60, 25)


def test_the_longest_duration_leaves_no_limit_to_raise():
    assert refusal(try_timeout="168h").endswith("): lower --try-timeout")
