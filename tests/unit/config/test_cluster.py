"""The configuration of a cluster: its defaults, what follows from them, and what is refused."""

import json
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from balancer.config.cluster import Config
from balancer.config.cpus import usable_cpus
from balancer.config.json_and_toml import from_json, to_json, to_toml
from balancer.config.loading import from_options
from balancer.config.pools import PoolConfig
from balancer.protocol.default_limits import Limits
from tests.unit.config.configuring import (
    APP_EXAMPLES,
    EXAMPLES,
    JOB,
    POOLS,
    configure,
    from_file,
    refusal,
)

# --- defaults ----------------------------------------------------------------------------------


def test_without_handler_the_demo_runs_with_the_defaults() -> None:
    pools = tuple(
        PoolConfig(name=name, handler=f"workers.demo:{name}", workers=1)
        for name in ("server1", "server2", "server3")
    )
    limits = Limits(
        try_timeout_s=30, has_default_limit=True, deadline_s=100, has_default_deadline=True
    )
    assert configure() == Config(pools=pools, limits=limits)


def test_one_handler_gets_the_usable_cpus_and_several_get_one_each() -> None:
    assert [pool.workers for pool in configure(JOB).pools] == [usable_cpus()]
    assert [pool.workers for pool in configure(JOB, "jobs:crop").pools] == [1, 1]
    assert [pool.workers for pool in configure(JOB, "jobs:crop", workers="3").pools] == [3, 3]


# --- what follows from others ------------------------------------------------------------------


@pytest.mark.parametrize(
    ("flags", "limit_s", "wait_s", "deadline_s"),
    [
        ({}, 30, 30, 100),
        ({"deadline": "6s"}, 6, 6, 6),
        ({"deadline": "100s"}, 100, 100, 100),
        ({"deadline": "1h"}, 3600, 3600, 3600),
        ({"deadline_max": "1m"}, 30, 30, 60),
        ({"deadline_max": "20s"}, 30, 20, 20),
        ({"try_timeout": "5s"}, 5, 30, 100),
        ({"try_timeout": "30s"}, 30, 100, 100),
        ({"try_timeout": "5s", "deadline": "1m"}, 5, 60, 60),
    ],
)
def test_the_limit_and_the_wait_follow_a_chosen_deadline(flags, limit_s, wait_s, deadline_s):
    limits = configure(**flags).limits
    assert (limits.try_timeout_s, limits.wait_s, limits.deadline_s) == (limit_s, wait_s, deadline_s)
    assert limits.has_default_limit == ("try_timeout" not in flags)


# --- handing on --------------------------------------------------------------------------------


def every_setting(tmp_path: Path) -> Config:
    texts = {name: text for name, (text, _) in EXAMPLES.items()}
    del texts["on"]  # it excludes pools of endpoints
    return from_file(tmp_path, POOLS, **texts)


def test_json_brings_back_the_same_configuration(tmp_path: Path) -> None:
    config = every_setting(tmp_path)
    received = from_json(json.loads(json.dumps(to_json(config))))
    assert (received, received.given) == (config, config.given)


@pytest.mark.parametrize("deadline", ["6s", "5s", "2ms", "168h"])
def test_the_written_file_brings_back_the_same_configuration(tmp_path: Path, deadline: str) -> None:
    letters = "ü😀" if sys.getfilesystemencoding() == "utf-8" else ""  # a path must fit the locale
    for config in (
        every_setting(tmp_path),
        configure(**{name: text for name, (text, _) in APP_EXAMPLES.items()}),
        configure(JOB, deadline=deadline, deadline_max="168h"),
        configure(name="007", bind=f'ipc:///tmp/"{letters}"\\', retry_budget="110.7%"),
    ):
        assert from_file(tmp_path, to_toml(config)) == config


# --- refusals ----------------------------------------------------------------------------------


def test_a_try_as_long_as_the_deadline_is_refused() -> None:
    assert refusal(try_timeout="60s", deadline="30s") == (
        "try_timeout (60s) must be shorter than deadline (30s): "
        "raise --deadline or lower --try-timeout"
    )
    assert "must be shorter" in refusal(try_timeout="5s", deadline="5s")


def test_a_wait_for_batches_that_cannot_be_is_refused() -> None:
    assert refusal(hedge_after="30s") == (
        "hedge_after (30s) must be shorter than try_timeout (30s): lower --hedge-after"
    )
    assert refusal(hedge_after="p95", strikes="1") == (
        "hedge_after runs a request on two workers, so one request may crash both, "
        "but 'strikes' allows only one crash: give --strikes 2 or more"
    )
    assert configure(JOB, hedge_after="p95").limits.hedge_after == "p95"
    assert refusal(batch_wait="5ms") == (
        "batch_wait has no effect while batch_max is 1: set --batch-max to 2 or more"
    )
    assert refusal(batch_wait="30s", batch_max="2") == (
        "batch_wait (30s) must be shorter than the 30s that a request may wait by default: "
        "lower --batch-wait"
    )
    assert refusal(batch_wait="40s", batch_max="2", deadline="40s") == (
        "batch_wait (40s) must be shorter than deadline (40s): lower --batch-wait"
    )
    assert configure(JOB, batch_wait="29s", batch_max="2").limits.batch_wait_s == 29.0


def test_a_wait_for_the_worker_of_a_key_beyond_the_deadline_is_refused() -> None:
    assert refusal(sticky_wait="50").startswith("sticky_wait (50s) must not be longer than the 30s")
    assert refusal(sticky_wait="50", deadline="30") == (
        "sticky_wait (50s) must not be longer than deadline (30s): "
        "lower --sticky-wait, or set it to 'forever'"
    )
    assert configure(JOB, sticky_wait="50", deadline="50").limits.sticky_wait_s == 50.0
    assert configure(JOB, sticky_wait="50ms", deadline="10ms").limits.sticky_wait_s == 0.05


@pytest.mark.parametrize(
    ("options", "waits_s"),
    [
        ({}, [None, 0.05]),
        ({"sticky_wait": "forever"}, [None, None]),
        ({"sticky_wait": 1}, [1, 1]),
    ],
)
def test_a_session_waits_for_its_worker_unless_its_pool_has_a_range(options, waits_s) -> None:
    pools = [{"handler": "m:fixed", "workers": 2}, {"handler": "m:ranged", "workers": "1..3"}]
    config = from_json(to_json(from_options(pools, options)))
    settings = config.pool_settings().values()
    limits = [replace(config.limits, **dict(one.own_limits)) for one in settings]
    assert [one.sticky_wait_s for one in limits] == waits_s


def test_a_deadline_above_its_maximum_is_refused() -> None:
    assert refusal(deadline="400s", deadline_max="300s") == (
        "deadline (400s) must not be longer than deadline_max (300s): "
        "raise --deadline-max or lower --deadline"
    )


@pytest.mark.parametrize(
    "word", ["jobs.", "jobs:", ":run", "a b:c", "jobs:run()", "jobs.:run", "a:b:c"]
)
def test_an_invalid_handler_name_is_refused(word: str) -> None:
    assert refusal(word) == (
        f"HANDLER: {word!r} is not a handler; "
        "write module:attribute, for example 'workers.demo:server1'"
    )


@pytest.mark.parametrize("word", ["jobs/images.py:resize", "./jobs/images:resize"])
def test_a_path_to_a_handler_is_refused_with_the_way_to_write_it(word: str) -> None:
    assert refusal(word).endswith("for example 'jobs.images:resize'")


@pytest.mark.parametrize("name", ["", "a b", "../x", "x" * 33, "é", "a\n"])
def test_a_name_outside_the_pattern_is_refused(name: str) -> None:
    assert refusal(name=name) == (
        f"--name: {name!r} is not a valid name; write 1 to 32 of the characters A-Z a-z 0-9 _ -"
    )
