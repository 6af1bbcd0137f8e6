"""The files that a release has written open, and mean what they say.

Each folder in ``stored/`` has the output of that release's ``key`` and ``--print-config``. Do not
edit these files: users have the same ones.
"""

import tomllib
from pathlib import Path

import pytest

from balancer.config.json_and_toml import to_toml
from balancer.net.keys.key_file import read_secrets
from tests.unit.config.configuring import from_file

STORED = Path(__file__).parent / "stored" / "0.57.0"


@pytest.fixture
def key_file(tmp_path):
    """A private copy, because Git does not keep a file's mode."""
    path = tmp_path / "cluster.key"
    path.touch(0o600)
    path.write_bytes((STORED / "key.txt").read_bytes())
    return str(path)


@pytest.fixture
def stored_text(key_file):
    def stored_text(name):
        text = (STORED / f"{name}.toml").read_text(encoding="utf-8")
        return text.replace("/srv/jobs/cluster.key", key_file)

    return stored_text


def test_the_key_file_has_its_two_secrets(key_file):
    written = (STORED / "key.txt").read_bytes().split()[1::2]
    assert len(written) == 2
    assert sorted(read_secrets(key_file)) == sorted(written)


@pytest.mark.parametrize("name", ["function", "pools", "endpoints", "application"])
def test_a_printed_configuration_keeps_each_of_its_values(name, stored_text, tmp_path):
    stored = tomllib.loads(stored_text(name))
    del stored["req_rep_only"]  # it is accepted, but does nothing and is not printed
    opened = tomllib.loads(to_toml(from_file(tmp_path, stored_text(name))))
    assert {key: opened.get(key) for key in stored} == stored


def test_the_values_reach_their_pools(stored_text, tmp_path):
    config = from_file(tmp_path, stored_text("pools"))
    stable, canary = config.pools
    assert (stable.workers_min, stable.workers, stable.weight) == (2, 6, 9)
    assert stable.env == (("MODEL", 'größe "v1"'),)
    assert config.for_pool(stable).limits.try_timeout_s == 5
    assert config.for_pool(canary).max_requests == 1000
    assert config.limits.deadline_s == 120
