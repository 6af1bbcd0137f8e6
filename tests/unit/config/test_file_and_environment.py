"""Options come from the command line, the environment and a file, in that order of strength."""

from pathlib import Path

import pytest

from balancer.cli.arguments import select_cluster
from balancer.config.cluster import Config
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.loading import load
from balancer.config.options import Option
from balancer.protocol.net.keys.curve import new_secret
from tests.support.machines.key_files import write_keys
from tests.unit.config.configuring import (
    APP_EXAMPLES,
    EXAMPLES,
    JOB,
    SETTINGS,
    configure,
    file_refusal,
    from_file,
    refusal,
    written,
)

WEB_FILES = ("tls_cert", "tls_key", "token")
"""These are tested together, in tests/system/deployment/web_servers."""


def value_of(config: Config, option: Option) -> object:
    owner = config if hasattr(config, option.field) else config.limits
    return getattr(owner, option.field)


@pytest.mark.parametrize(
    "option", [one for one in SETTINGS if one.name not in WEB_FILES], ids=lambda option: option.name
)
def test_an_option_has_one_name_in_every_source(option: Option, tmp_path: Path) -> None:
    key = write_keys(tmp_path / "cluster.key", new_secret())
    text, value = {**EXAMPLES, **APP_EXAMPLES, "key": (key, key)}[option.name]
    app = {"app": "main:app"} if option.name in APP_EXAMPLES.keys() - {"app"} else {}
    assert value_of(configure(**{option.name: text}, **app), option) == value
    assert value_of(load(app, (), {option.variable: text}), option) == value
    assert value_of(from_file(tmp_path, f'{option.name} = "{text}"', **app), option) == value


def test_the_command_line_wins_over_the_environment_and_that_over_the_file(tmp_path: Path) -> None:
    environ = {
        "CLUSTER_CONFIG": written(tmp_path, "strikes = 4\nclient_limit = 4\nqueue_limit = 4"),
        "CLUSTER_CLIENT_LIMIT": "5",
        "CLUSTER_QUEUE_LIMIT": "5",
    }
    limits = load({"queue_limit": "6"}, (), environ).limits
    assert (limits.strikes, limits.client_limit, limits.queue_limit) == (4, 5, 6)


def test_an_empty_variable_is_ignored() -> None:
    assert load({}, (), {"CLUSTER_DEADLINE": "", "CLUSTER_HANDLERS": " "}) == configure()


@pytest.mark.parametrize(
    ("variable", "nearest"),
    [("CLUSTER_TRY_TIMEUOT", "CLUSTER_TRY_TIMEOUT"), ("CLUSTER_WORKER", "CLUSTER_WORKERS")],
)
def test_a_misspelt_variable_is_refused_with_the_right_one(variable: str, nearest: str) -> None:
    with pytest.raises(ConfigError, match=f"{variable} is not an option; rename it to {nearest},"):
        load({}, (), {variable: "5"})


def test_a_variable_that_resembles_no_option_is_ignored() -> None:
    assert (
        load({}, (), {"CLUSTER_ID": "7", "CLUSTER_MODE": "ha", "CLUSTER_PORT": "tcp://10.0.0.1:80"})
        == configure()
    )


def test_numbers_and_truth_values_stand_in_toml_as_they_are(tmp_path: Path) -> None:
    text = "deadline = 20\ntry_timeout = 2.5\nmax_body = 1000\nretry_budget = 0.5\nrestart = false"
    config = from_file(tmp_path, text)
    assert (config.limits.deadline_s, config.limits.try_timeout_s) == (20.0, 2.5)
    assert (config.limits.max_body_bytes, config.limits.retry_budget) == (1000, 0.5)
    assert config.restart is False


def test_handlers_of_a_stronger_source_replace_all_pools(tmp_path: Path) -> None:
    text = 'handlers = ["file:a", "file:b"]'
    environ = {"CLUSTER_CONFIG": written(tmp_path, text), "CLUSTER_HANDLERS": "env:a env:b"}
    assert [pool.handler for pool in from_file(tmp_path, text).pools] == ["file:a", "file:b"]
    assert [pool.handler for pool in load({}, (), environ).pools] == ["env:a", "env:b"]
    assert [pool.handler for pool in load({}, (JOB,), environ).pools] == [JOB]


def test_a_command_finds_the_name_where_the_cluster_found_it(tmp_path: Path) -> None:
    path = written(tmp_path, 'name = "blue"')
    assert select_cluster({}, {}) == "default"
    assert select_cluster({}, {"CLUSTER_CONFIG": path}) == "blue"
    assert select_cluster({}, {"CLUSTER_CONFIG": path, "CLUSTER_NAME": "green"}) == "green"
    assert select_cluster({"name": "red"}, {"CLUSTER_NAME": "green"}) == "red"


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (
            "try_timout = 3",
            "cluster.toml: unknown option 'try_timout'; did you mean 'try_timeout'?",
        ),
        ("config = 'x'", "cluster.toml: unknown option 'config'; write one of name, runtime_dir,"),
        (
            "[[pool]]\nhandlr = 'a:b'",
            "[[pool]] 1: unknown option 'handlr'; did you mean 'handler'?",
        ),
        (
            "[[pool]]\nhandler = 'a:b'\ndeadline = '5s'",
            "[[pool]] 1: 'deadline' applies to all pools; write it above the first [[pool]]",
        ),
        ("deadline = true", "cluster.toml: deadline: this option is not a switch; write a value"),
        ("deadline = [1]", "cluster.toml: deadline: write a string or a number"),
        ("deadline = inf", "cluster.toml: deadline: 'inf' is not a duration"),
        ("queue_limit = 1.0", "cluster.toml: queue_limit: '1.0' is out of range"),
        ("restart = 5", "cluster.toml: restart: '5' is not a valid choice"),
        ("on_empty = 'stop'", "on_empty: 'stop' is not a valid choice; write next_worker or"),
        ("handlers = 'a:b'", "cluster.toml: handlers: write a list of strings"),
        ("handlers = ['x.py']", "cluster.toml: handlers: 'x.py' is not a handler"),
        ("pool = 3", "cluster.toml: 'pool' must be an array of tables"),
        ("handlers = ['a:b']\n[[pool]]\nhandler = 'a:b'", "write either handlers or [[pool]]"),
        ("[[pool]]", "[[pool]] 1: a pool needs 'handler', 'endpoints', or both"),
        ("[[pool]]\nprobe = true", "[[pool]] 1: a pool needs 'handler', 'endpoints', or both"),
        ("[[pool]]\nendpoints = 'ipc:///x'", "[[pool]] 1: endpoints: write a list of strings"),
        ("[[pool]]\nhandler = 'a:b'\nprobe = true", "'probe' is only for a pool with endpoints"),
        (
            "[[pool]]\nendpoints = ['ipc:///x']\nworkers = 1",
            "'workers' is only for a pool with a handler",
        ),
        ("[[pool]]\nendpoints = ['ipc:///x', 'ipc:///x']", "ipc:///x is named twice"),
        ("bind = 'ipc:///x'\n[[pool]]\nendpoints = ['ipc:///x']", "is the cluster's own"),
        (
            "[[pool]]\nhandler = 'a:b'\nname = 'x'\n[[pool]]\nhandler = 'a:c'\nname = 'x'",
            "two pools are called 'x'; give each a name of its own",
        ),
        (
            "[[pool]]\nhandler = 'a:b'\noverflow = 'c'\n[[pool]]\nhandler = 'a:d'",
            "b: overflow: 'c' is not the name of another pool; write d",
        ),
        (
            "[[pool]]\nhandler = 'a:b'\noverflow = 'b'",
            "b: overflow: 'b' is not the name of another pool; remove it",
        ),
        ('on = "head:8786"', "write dask://HOST:8786"),
        ('on = "dask://head:8786"\nrestart = false', "always restarted"),
        ('on = "dask://head:8786"\n[[pool]]\nendpoints = []', "handler and no endpoints"),
        ("x =\n", "cluster.toml is not TOML: Invalid value (at line 1"),
        ("x = " + "9" * 5000, "cluster.toml is not TOML: "),
    ],
)
def test_a_file_that_cannot_work_is_refused_by_name_and_place(
    tmp_path: Path, text: str, reason: str
) -> None:
    assert reason in file_refusal(tmp_path, text)


def test_a_file_that_cannot_be_read_is_refused(tmp_path: Path) -> None:
    assert refusal(config=str(tmp_path / "none.toml")).endswith("No such file or directory")
    assert refusal(config=str(tmp_path)).endswith("Is a directory")
    (tmp_path / "cluster.toml").write_bytes(b"name = '\xff'")
    assert "is not TOML" in refusal(config=str(tmp_path / "cluster.toml"))
