"""Which pools serve the application, and which options hold for which side."""

import pytest

from balancer.config.config_error_and_checks import ConfigError
from balancer.config.json_and_toml import to_toml
from balancer.config.loading import from_options, load

MODEL, REMOTE = {"handler": "model:embed"}, {"endpoints": ["tcp://127.0.0.1:6000"]}


def configured(*pools, **options):
    return from_options(pools, {"app": "web:app", **options})


@pytest.mark.parametrize(
    ("pools", "sides"),
    [
        ([MODEL], [("app", False), ("embed", True)]),
        ([MODEL, {"handler": "web:app"}], [("app", False), ("embed", True)]),
        ([MODEL, REMOTE], [("static", False), ("embed", True)]),
        ([REMOTE | {"routes": ["a"]}], [("app", False), ("static", True)]),
    ],
)
def test_the_pools_of_the_application_come_first(pools, sides):
    assert [(pool.name, pool.is_behind_app) for pool in configured(*pools).pools] == sides


def test_concurrency_is_the_applications_and_try_timeout_the_functions():
    config = configured(MODEL, concurrency=8, try_timeout="2s")
    app, model = map(config.for_pool, config.pools)
    assert (app.concurrency, model.concurrency) == (8, 1)
    assert (app.limits, model.limits.try_timeout_s) == (configured().limits, 2)
    advice = [config.fix_for_long_jobs(pool).split()[1] for pool in config.pools]
    assert advice == ["--deadline", "--try-timeout"]


@pytest.mark.parametrize("own", [{}, {"try_timeout": "3s"}])
@pytest.mark.parametrize("options", [{}, {"concurrency": 8, "try_timeout": "2s"}, {"deadline": 5}])
def test_the_printed_configuration_gives_each_pool_the_same_options(tmp_path, options, own):
    def of_pools(config):
        return [(one.limits, one.concurrency) for one in map(config.for_pool, config.pools)]

    config = configured(MODEL, {"handler": "web:app", **own}, **options)
    (file := tmp_path / "cluster.toml").write_text(to_toml(config))
    assert of_pools(load({"config": str(file)}, [], {})) == of_pools(config)


def test_an_overflow_must_stay_on_its_side():
    with pytest.raises(ConfigError, match="serves the web application; write spare"):
        configured(MODEL | {"overflow": "app"}, {"handler": "model:spare"})
    assert configured(MODEL | {"overflow": "spare"}, {"handler": "model:spare"}).pools[1].overflow


def test_an_engine_takes_only_one_side():
    with pytest.raises(ConfigError, match="remove --on"):
        load({"app": "web:app", "on": "dask://127.0.0.1:8786"}, ["model:embed"], {})
    assert load({"app": "web:app"}, ["model:embed"], {}).pools_behind_app
