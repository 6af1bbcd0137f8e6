"""``--print-config`` sets only what the user has set, and its file means the same."""

import re
import tomllib

import pytest

from balancer.config.json_and_toml import to_toml
from balancer.config.loading import from_options, load
from tests.unit.config.configuring import JOB, SETTINGS, configure, from_file, written


def test_each_unset_option_is_a_comment_with_its_value():
    text = to_toml(configure(JOB))
    assert tomllib.loads(text) == {"pool": [{"name": "resize", "handler": JOB}]}
    shown = tomllib.loads(re.sub("^# ", "", text, flags=re.M))
    assert shown.keys() == {"pool", *(option.name for option in SETTINGS)}
    assert (shown["try_timeout"], shown["deadline"]) == ("30s", "100s")
    assert shown["pool"][0]["workers"] == configure(JOB).pools[0].workers


def test_an_option_from_any_source_is_set_even_if_it_has_its_default_value(tmp_path):
    flags = {"config": written(tmp_path, "strikes = 3"), "try_timeout": "30s", "workers": "1"}
    printed = tomllib.loads(to_toml(load(flags, [JOB], {"CLUSTER_PRELOAD": "false"})))
    assert printed.pop("pool")[0]["workers"] == 1
    assert printed == {"strikes": 3, "try_timeout": "30s", "preload": False}


FUNCTION, SLOW = {"handler": JOB}, {"handler": "jobs:crop", "try_timeout": "10m"}
APP = {"app": "main:app"}


@pytest.mark.parametrize(
    ("pools", "options"),
    [
        ([], {}),
        ([FUNCTION], {"deadline": "1h"}),
        ([FUNCTION], {"deadline_max": "20s"}),
        ([FUNCTION], {"try_timeout": "10m", "workers": "1..3"}),
        ([FUNCTION, SLOW], {}),
        ([FUNCTION | {"try_timeout": "30s"}], {}),
        ([FUNCTION | {"worker": [{"env": {"GPU": "0"}}] * 3}], {}),
        ([{"endpoints": ["ipc:///tmp/worker"]}], {}),
        ([], APP),
        ([], APP | {"try_timeout": "5s"}),
        ([FUNCTION], APP | {"try_timeout": "5s", "concurrency": 8}),
        ([FUNCTION, SLOW], APP | {"deadline": "1h"}),
        ([{"handler": "main:app", "try_timeout": "8s"}, FUNCTION], APP),
    ],
)
def test_the_printed_file_means_the_same_and_is_printed_the_same(pools, options, tmp_path):
    config = from_options(pools, options)
    opened = from_file(tmp_path, to_toml(config))
    assert opened == config
    assert to_toml(opened) == to_toml(config)
    assert tomllib.loads(to_toml(config)).keys() <= {"pool", *options}
