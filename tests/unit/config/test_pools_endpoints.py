"""Endpoints beside a handler, and ranges of ports."""

import pytest

from balancer.config.config_error_and_checks import ConfigError
from balancer.config.json_and_toml import from_json, to_json, to_toml
from balancer.config.loading import from_options, load

POOL = {"handler": "a:b", "workers": 2}


def test_a_pool_has_its_own_workers_and_one_for_each_port(tmp_path) -> None:
    endpoints = ["tcp://[::1]:6001-6002", "dns://localhost:7-7", "ipc:///a:1-2"]
    config = from_options([POOL | {"endpoints": endpoints}], {})
    assert config.pools[0].endpoint_slots == {
        "b-r1": "tcp://[::1]:6001",
        "b-r2": "tcp://[::1]:6002",
        "b-r3": "dns://localhost:7",
        "b-r4": "ipc:///a:1-2",
    }
    assert [name for name, _, _ in config.worker_slots()] == ["b-1", "b-2"]
    assert from_json(to_json(config)) == config
    (tmp_path / "c.toml").write_text(to_toml(config))
    assert load({"config": str(tmp_path / "c.toml")}, [], {}).pools == config.pools


@pytest.mark.parametrize(
    ("keys", "text"),
    [
        ({"endpoints": ["tcp://localhost:6002-6001"]}, "no valid range of ports"),
        ({"endpoints": ["tcp://localhost:1-60000"]}, "at most 4096"),
        ({"endpoints": ["tcp://localhost:0-3"]}, "needs a port"),
        ({"endpoints": ["tcp://localhost:6001-"]}, "needs a port"),
        ({"endpoints": ["dns://localhost:65535-65536"]}, "needs a name and a port"),
        ({"endpoints": ["tcp://localhost:1-3", "tcp://localhost:3-5"]}, "named twice"),
        ({"endpoints": ["tcp://box:1-3"]}, "add --key"),
    ],
)
def test_wrong_endpoints_are_refused(keys, text) -> None:
    with pytest.raises(ConfigError, match=text):
        from_options([POOL | keys], {})
