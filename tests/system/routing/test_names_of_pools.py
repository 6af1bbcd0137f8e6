"""A call by the name of a pool, and by the name of a remote worker's function."""

import os
import sys

import pytest

from balancer import Client, Cluster
from balancer.errors import NoRoute
from tests.support.cluster import LaunchedCluster
from tests.support.ports import free_address
from tests.support.processes import running
from tests.support.waiting import NEVER_S

NAMES = ["images", "videos", "rest"]
HANDLER = "tests.system.routing.pool_jobs:pool_unless"


def test_a_call_begins_at_the_named_pool_also_if_calls_arrive_together(tmp_path):
    file = tmp_path / "pools.toml"
    tables = (
        f'name = "{name}"\nhandler = "{HANDLER}"\nenv = {{POOL = "{name}"}}' for name in NAMES
    )
    file.write_text("".join(f"[[pool]]\n{table}\n" for table in tables))
    with (
        LaunchedCluster("--config", str(file), "-w", "1", "--try-timeout", "10m") as cluster,
        Client(cluster.address, timeout=NEVER_S) as client,
    ):
        cluster.wait_for_workers(3)
        futures = [client.function(name).submit("none") for name in NAMES * 20]
        assert [future.result() for future in futures] == NAMES * 20
        assert client.call("none", route="videos") == "videos"
        assert client.function("videos")("videos") == "rest"
        assert client.call("rest", route="rest") is None
        assert client.function("pool_unless")("images") == "videos"
        assert client.send("none", route="misspelt").status == 404


@pytest.mark.parametrize("workers", [0, 1])
def test_a_cluster_knows_the_names_of_its_pools(workers):
    pools = [{"name": "a", "handler": "builtins:abs"}, {"name": "b", "handler": "builtins:repr"}]
    with Cluster(pools, workers=workers, try_timeout=NEVER_S) as cluster:
        assert [cluster.function(name)(-1) for name in "ab"] == [1, "-1"]
        with pytest.raises(NoRoute, match="route is 'c'"):
            cluster.function("c")(-1)


def test_a_cluster_of_one_remote_pool_calls_its_function():
    address = free_address()
    command = [sys.executable, "-m", "balancer", "worker", HANDLER, "--bind", address]
    with (
        running(command, env=os.environ | {"POOL": "remote"}),
        Cluster({"name": "far", "endpoints": [address]}) as cluster,
    ):
        assert cluster.function("pool_unless")(declining="none") == "remote"
        assert cluster.send("none", route="other").status == 404
