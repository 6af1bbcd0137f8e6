"""The keys ``env`` and ``worker`` of a pool, and tables that make one pool together."""

import json
from pathlib import Path

import pytest

from balancer.config.config_error_and_checks import ConfigError
from balancer.config.json_and_toml import from_json, to_json, to_toml
from balancer.config.loading import from_options, load
from balancer.config.pools import standby_notes

EACH = [{"env": {"GPU": 0}}, {"env": {"GPU": "1"}}, {}]


def configured(*tables, **options):
    return from_options([{"handler": "a:b", **table} for table in tables], options)


def gpus(pool):
    return [pool.variables_of(n)["GPU"] for n in range(1, pool.workers + 1)]


def test_the_tables_of_workers_override_the_pool_and_repeat():
    table = {"env": {"GPU": "none"}, "worker": EACH}
    assert gpus(*configured(table).pools) == ["0", "1", "none"]
    assert gpus(*configured(table, workers=5).pools) == ["0", "1", "none", "0", "1"]


def test_tables_with_one_name_are_one_pool():
    first = {"name": "m", "workers": 2, "env": {"GPU": 7}}
    joined, other = configured(first, {}, {"name": "m", "worker": EACH[:2], "routes": ["r"]}).pools
    assert (joined.name, joined.routes, gpus(joined)) == ("m", ("r",), ["7", "7", "0", "1"])
    assert other.name == "b"


def test_tables_with_one_name_must_agree():
    with pytest.raises(ConfigError, match="differ in 'routes'; set that option only once"):
        configured({"name": "m", "routes": ["a"]}, {"name": "m", "routes": ["b"]})


def test_a_pool_that_would_leave_its_gpu_idle_is_named():
    [note] = standby_notes(configured(*EACH[:2]).pools)
    assert "'b_2' gets only the requests that 'b' cannot answer" in note
    assert not list(standby_notes(configured({}, {}).pools))
    assert not list(standby_notes(configured(*[one | {"weight": 1} for one in EACH]).pools))


def test_variables_survive_json_and_the_printed_file(tmp_path):
    env = {"a.b": 'ü😀"\\\n\x7f', "EMPTY": "", "HOME": Path("/srv")}
    config = configured({"env": env, "worker": EACH}, {})
    assert from_json(json.loads(json.dumps(to_json(config)))) == config
    (tmp_path / "c.toml").write_text(to_toml(config), encoding="utf-8")
    assert load({"config": str(tmp_path / "c.toml")}, [], {}) == config


@pytest.mark.parametrize(
    ("table", "fix"),
    [
        ({"env": ["A=1"]}, "write a table"),
        ({"env": {"A=": "1"}}, "is not a valid name"),
        ({"env": {"A": True}}, "in quotes"),
        ({"env": {"A": 1.50}}, "in quotes"),
        ({"env": {"A": [0, 1]}}, "pool.worker"),
        ({"env": {"A": "\0"}}, "NUL"),
        ({"env": {"A": "x" * 200_000}}, "into a file"),
        ({"env": {"WORKER_NUMBER": 0}}, "another name"),
        ({"worker": 2}, "write 'workers'"),
        ({"worker": [{}, {"GPU": 1}]}, "worker 2: unknown option 'GPU'.*env"),
    ],
)
def test_a_wrong_variable_is_refused_with_the_fix(table, fix):
    with pytest.raises(ConfigError, match=fix):
        configured(table)


def test_endpoints_have_no_variables():
    with pytest.raises(ConfigError, match="'env' is only for a pool with a handler"):
        from_options([{"endpoints": ["ipc:///tmp/w"], "env": {}}], {})
