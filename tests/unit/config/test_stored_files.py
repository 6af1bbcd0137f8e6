"""The files that a release has written open, and mean what they say.

Each folder in ``stored/`` has the output of that release's ``key`` and ``--print-config``. Do not
edit these files: users have the same ones.
"""

import tomllib
from pathlib import Path

import pytest

from balancer.config.json_and_toml import to_toml
from balancer.config.options import FORMER_KINDS
from balancer.protocol.net.keys.key_file import read_secrets
from balancer.router.core.time_limits import AttemptLimits, times_out_at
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


@pytest.mark.parametrize("name", sorted(path.stem for path in STORED.glob("*.toml")))
def test_a_printed_configuration_keeps_each_value_that_is_not_converted(
    name, stored_text, tmp_path
):
    config = from_file(tmp_path, stored_text(name))
    stored, opened = tomllib.loads(stored_text(name)), tomllib.loads(to_toml(config))
    if "overtime" in stored:
        for table in (stored, opened, *stored["pool"], *opened["pool"]):
            table.pop("try_timeout", None)
    for former in FORMER_KINDS:
        stored.pop(former, None)
    for pool in stored["pool"]:
        if pool.get("probe") is False:  # the default, which is not printed
            del pool["probe"]
    assert opened == stored
    assert from_file(tmp_path, to_toml(config)) == config


@pytest.mark.parametrize(
    ("name", "timeout_s", "longest_jobs_s"),
    [
        ("function", None, [30]),
        ("function", 200, [200]),
        ("application", None, [30]),
        ("no_overtime", None, [12]),
        ("long_jobs", None, [720]),
        ("long_jobs_with_overtime", None, [660]),
        ("pools_with_overtime", None, [1800, 1800]),
        ("pools_behind_application", None, [360, 144]),
        ("grace_beyond_deadline", None, [30]),
    ],
)
def test_the_longest_job_that_finished_in_that_release_still_does(
    name, timeout_s, longest_jobs_s, stored_text, tmp_path
):
    """``longest_jobs_s`` has, for each pool, the time at which 0.57.0 gave the job up."""
    config = from_file(tmp_path, stored_text(name))
    for pool, job_s in zip(config.pools, longest_jobs_s, strict=True):
        limits = config.for_pool(pool).limits
        deadline = limits.deadline(0, timeout_s)
        attempt = AttemptLimits(limits, 0, deadline, deadline, named_timeout_s=timeout_s or 0)
        assert times_out_at(attempt) == job_s


def test_the_values_reach_their_pools(stored_text, tmp_path):
    config = from_file(tmp_path, stored_text("pools"))
    stable, canary = config.pools
    assert (stable.workers_min, stable.workers, stable.weight) == (2, 6, 9)
    assert stable.env == (("MODEL", 'größe "v1"'),)
    assert config.for_pool(stable).limits.try_timeout_s == 5
    assert config.for_pool(canary).max_requests == 1000
    assert config.limits.deadline_s == 120
