"""The keys of former options are converted in a TOML file, and are unknown everywhere else."""

import pytest

from balancer.cli.arguments import parse_cluster
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.json_and_toml import to_toml
from balancer.config.loading import from_options, load
from balancer.config.options import FORMER_KINDS
from balancer.config.unused_options import unused_options
from tests.unit.config.configuring import JOB, configure, file_refusal, from_file


def toml(settings):
    """Return the lines of a file for settings such as ``overtime=true try_timeout=5s``."""
    pairs = (one.split("=") for one in settings.split())
    return "".join(
        f"{key} = {text if text in ('true', 'false') else repr(text)}\n" for key, text in pairs
    )


@pytest.mark.parametrize(
    ("former", "today", "warning"),
    [
        ("req_rep_only=true try_timeout=5s", "try_timeout=5s", ""),
        ("req_rep_only=false", "", ""),
        ("overtime=false try_timeout=5s", "try_timeout=6s", "is added"),
        ("hang_kill_after=3s try_timeout=5s", "try_timeout=8s", "is added"),
        ("overtime=false try_timeout=10m", "try_timeout=12m", "is added"),
        ("overtime=false", "", "no longer exist"),
        ("overtime=true", "", "no longer exist"),
        ("overtime=true try_timeout=5s hang_kill_after=1s", "", "is ignored"),
        ("overtime=true try_timeout=5s deadline=9s", "deadline=9s", "is ignored"),
        ("overtime=true try_timeout=10m", "deadline=30m drain_timeout=30m", "is ignored"),
        (
            "overtime=true try_timeout=10m drain_timeout=1s",
            "deadline=30m drain_timeout=1s",
            "is ignored",
        ),
        # With the grace period, these limits would be refused.
        ("overtime=false try_timeout=25s deadline=30s", "deadline=30s", "is ignored"),
        (
            "overtime=false try_timeout=10m deadline_max=11m",
            "deadline=11m deadline_max=11m drain_timeout=11m",
            "is ignored",
        ),
        ("overtime=false try_timeout=150h", "deadline=168h drain_timeout=168h", "is ignored"),
    ],
)
def test_the_keys_become_those_of_today(former, today, warning, tmp_path):
    config, expected = (from_file(tmp_path, toml(one), JOB) for one in (former, today))
    assert config == expected
    assert to_toml(config) == to_toml(expected)
    assert [warning in line for line in unused_options(config)] == [True] * bool(warning)


@pytest.mark.parametrize(
    ("settings", "limits_s"),
    [
        ("overtime=false", [6, 12, 30]),
        ("hang_kill_after=1s try_timeout=2s", [6, 11, 3]),
        ("overtime=true deadline=60s", [60, 60, 60]),
    ],
)
def test_the_limit_of_each_pool_is_converted(settings, limits_s, tmp_path):
    pools = ["handler=a:b try_timeout=5s", "handler=a:c try_timeout=10s", "handler=a:d"]
    config = from_file(tmp_path, "[[pool]]\n".join(map(toml, [settings, *pools])))
    assert [config.for_pool(pool).limits.try_timeout_s for pool in config.pools] == limits_s


def test_a_wrong_value_is_refused(tmp_path):
    refusal = file_refusal(tmp_path, toml("hang_kill_after=soon"))
    assert refusal.startswith("cluster.toml: hang_kill_after: ")


@pytest.mark.parametrize("name", FORMER_KINDS)
def test_a_key_is_no_flag_keyword_or_variable(name):
    flag = "--" + name.replace("_", "-")
    with pytest.raises(ConfigError, match=f"unknown option '{flag}'"):
        parse_cluster([JOB, flag])
    with pytest.raises(ConfigError, match=f"unknown option '{name}'"):
        from_options([{"handler": JOB}], {name: 1})
    assert load({}, [JOB], {f"CLUSTER_{name.upper()}": "invalid"}) == configure(JOB)
