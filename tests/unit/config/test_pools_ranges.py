"""How a range of workers is read, written and refused."""

import pytest

from balancer.config.config_error_and_checks import ConfigError
from balancer.config.json_and_toml import from_json, to_json, to_toml
from balancer.config.loading import from_options, load
from balancer.launcher.workers.arguments_and_environment import worker_environment
from balancer.protocol.pool_settings import WorkerRange


def with_workers(text, **flags):
    return load({"workers": text, **flags}, ["jobs:work"], {})


def test_a_range_has_the_slots_of_its_upper_bound():
    config = with_workers("0..3", concurrency="5")
    assert config.pools[0].slots == ("work-1", "work-2", "work-3")
    assert config.pool_settings()["work"].range == WorkerRange(0, 5)


def test_a_range_of_one_number_is_that_number():
    assert with_workers("3..3") == with_workers("3")
    assert with_workers("3").pool_settings()["work"].range is None


def test_a_range_survives_the_file_and_the_way_to_the_balancer(tmp_path):
    config = with_workers("1..8", scale_down_after="5s")
    (tmp_path / "c.toml").write_text(to_toml(config))
    assert load({"config": str(tmp_path / "c.toml")}, [], {}) == config
    assert from_json(to_json(config)) == config


def test_threads_are_counted_for_the_upper_bound(monkeypatch):
    monkeypatch.setattr("balancer.config.cpus.usable_cpus", lambda: 16)
    monkeypatch.delenv("OMP_NUM_THREADS", raising=False)
    config = with_workers("1..8")
    assert worker_environment(config, config.pools[0], 1)["OMP_NUM_THREADS"] == "2"


@pytest.mark.parametrize(
    ("text", "fix"),
    [
        ("8..1", "write the smaller number first"),
        ("0..0", "the upper bound must be a number from 1 to 4096"),
        ("1..5000", "the upper bound must be a number from 1 to 4096"),
        *[(one, "write it like 1..8") for one in ("..8", "1..", "1...8", "-1..2", "1-8", "1:8")],
        ("0", "a whole number from 1 to 4096"),
    ],
)
def test_a_range_without_sense_is_refused(text, fix):
    with pytest.raises(ConfigError, match=fix):
        with_workers(text)


@pytest.mark.parametrize(
    ("pools", "options", "fix"),
    [
        (
            [{"endpoints": ["ipc:///a"], "workers": "1..2"}],
            {},
            "'workers' is only for a pool with a handler",
        ),
        ([{"endpoints": ["ipc:///a"]}], {"workers": "1..2"}, "only if a pool has a handler"),
        ([{"name": "a", "handler": "a:b", "workers": "1..2"}] * 2, {}, "with the range"),
    ],
)
def test_a_range_is_refused_where_it_cannot_work(pools, options, fix):
    with pytest.raises(ConfigError, match=fix):
        from_options(pools, options)
