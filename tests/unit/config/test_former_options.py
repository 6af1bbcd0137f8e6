"""The options that no longer exist are accepted everywhere, and converted so that jobs finish."""

import pytest

from balancer.cli.arguments import NothingToRun, parse_cluster
from balancer.config.json_and_toml import to_toml
from balancer.config.loading import from_options, load
from balancer.config.options import FORMER_OPTIONS
from balancer.config.unused_options import unused_options
from tests.unit.config.configuring import JOB, configure, from_file, refusal


def from_flags(line):
    return load(parse_cluster([JOB, *line.split()]).flags, [JOB], {})


@pytest.mark.parametrize(
    ("former", "today", "warning"),
    [
        ("--req-rep-only --try-timeout 5s", "--try-timeout 5s", ""),
        ("--no-req-rep-only", "", ""),
        ("--no-overtime --try-timeout 5s", "--try-timeout 6s", "is added"),
        ("--hang-kill-after 3s --try-timeout 5s", "--try-timeout 8s", "is added"),
        ("--no-overtime --try-timeout 10m", "--try-timeout 12m", "is added"),
        ("--no-overtime", "", "no longer exist"),
        ("--overtime", "", "no longer exist"),
        ("--overtime --try-timeout 5s --hang-kill-after 1s", "", "is ignored"),
        ("--overtime --try-timeout 5s --deadline 9s", "--deadline 9s", "is ignored"),
        ("--overtime --try-timeout 10m", "--deadline 30m --drain-timeout 30m", "is ignored"),
        (
            "--overtime --try-timeout 10m --drain-timeout 1s",
            "--deadline 30m --drain-timeout 1s",
            "is ignored",
        ),
        # With the grace period, these limits would be refused.
        ("--no-overtime --try-timeout 25s --deadline 30s", "--deadline 30s", "is ignored"),
        (
            "--no-overtime --try-timeout 10m --deadline-max 11m",
            "--deadline 11m --deadline-max 11m --drain-timeout 11m",
            "is ignored",
        ),
        ("--no-overtime --try-timeout 150h", "--deadline 168h --drain-timeout 168h", "is ignored"),
    ],
)
def test_the_flags_become_those_of_today(former, today, warning):
    config = from_flags(former)
    assert config == from_flags(today)
    assert to_toml(config) == to_toml(from_flags(today))
    assert [warning in line for line in unused_options(config)] == [True] * bool(warning)


def test_keys_variables_and_keywords_are_converted_like_flags(tmp_path):
    today = configure(JOB, try_timeout="8s")
    options = {"req_rep_only": True, "overtime": False, "hang_kill_after": 3, "try_timeout": 5}
    texts = {name: str(value).lower() for name, value in options.items()}
    assert from_options([{"handler": JOB}], options) == today
    assert from_file(tmp_path, "\n".join(map(" = ".join, texts.items())), JOB) == today
    assert load({}, [JOB], {f"CLUSTER_{name.upper()}": texts[name] for name in texts}) == today


@pytest.mark.parametrize(
    ("options", "limits_s"),
    [
        ({"overtime": False}, [6, 12, 30]),
        ({"hang_kill_after": 1, "try_timeout": 2}, [6, 11, 3]),
        ({"overtime": True, "deadline": 60}, [60, 60, 60]),
    ],
)
def test_the_limit_of_each_pool_is_converted(options, limits_s):
    pools = [{"handler": "a:b", "try_timeout": 5}, {"handler": "a:c", "try_timeout": 10}]
    config = from_options([*pools, {"handler": "a:d"}], options)
    assert [config.for_pool(pool).limits.try_timeout_s for pool in config.pools] == limits_s


def test_a_wrong_value_is_still_refused():
    assert refusal(hang_kill_after="soon").startswith("--hang-kill-after: ")


def test_the_help_names_none_of_them(capsys):
    with pytest.raises(NothingToRun):
        parse_cluster(["--help"])
    text = capsys.readouterr().out
    assert "--preload" in text
    assert [one.name for one in FORMER_OPTIONS if one.name in text or one.flag in text] == []
