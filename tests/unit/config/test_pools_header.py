"""The option ``header`` of a pool: its refusals, and how it is written."""

import pytest

from balancer.config.config_error_and_checks import ConfigError
from balancer.config.json_and_toml import from_json, to_json, to_toml
from balancer.config.loading import from_options, load

ENDPOINTS = '[[pool]]\nendpoints = ["tcp://127.0.0.1:6001"]\n'
APP = 'app = "main:app"\n'


@pytest.fixture
def read(tmp_path):
    def read(text):
        (tmp_path / "cluster.toml").write_text(text)
        return load({"config": str(tmp_path / "cluster.toml")}, (), {})

    return read


@pytest.mark.parametrize("text", [ENDPOINTS, f'{ENDPOINTS}handler = "m:f"\n', APP + ENDPOINTS])
def test_the_header_can_be_turned_off_except_beside_probe(read, text):
    assert read(f"{text}header = false\nprobe = false").pools[0].header is False
    with pytest.raises(ConfigError, match="'probe' needs the header"):
        read(f"{text}header = false\nprobe = true")


@pytest.mark.parametrize("choice", ["", "header = true", "header = false"])
def test_the_option_is_written_only_if_it_is_set(read, choice):
    config = read(ENDPOINTS + choice)
    printed = to_toml(config)
    assert "".join(line for line in printed.splitlines() if "header" in line) == choice
    assert read(printed).pools == from_json(to_json(config)).pools == config.pools


def test_the_option_as_a_keyword_of_cluster_is_sent_to_a_pool_of_endpoints():
    pool = {"endpoints": ["tcp://127.0.0.1:6001"]}
    with pytest.raises(ConfigError, match="'endpoints': …, 'header': …"):
        from_options([pool], {"header": False})
    assert from_options([{**pool, "header": False}], {}).pools[0].header is False
