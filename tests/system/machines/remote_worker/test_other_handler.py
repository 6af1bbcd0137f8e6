"""The log warns of an endpoint that runs another handler than its pool."""

import pytest

from tests.support.cluster import LaunchedCluster
from tests.support.machines.remote_worker import Worker, wait_for_links


@pytest.mark.parametrize(
    ("handler", "concurrency", "warnings"),
    [("math:floor", "1", 0), ("math:ceil", "1", 1), ("math:ceil", "2", 1)],
)
def test_only_another_handler_is_named(tmp_path, handler, concurrency, warnings):
    with Worker(tmp_path, handler, secrets=(), arguments=("--concurrency", concurrency)) as worker:
        config = tmp_path / "cluster.toml"
        config.write_text(
            f'[[pool]]\nhandler = "math:floor"\nworkers = 1\nendpoints = ["{worker.address}"]\n'
        )
        with LaunchedCluster("--config", str(config)) as cluster:
            wait_for_links(cluster, 1)
            warning = f"floor-r1 runs {handler}, but its pool runs math:floor"
            assert cluster.log().count(warning) == warnings
