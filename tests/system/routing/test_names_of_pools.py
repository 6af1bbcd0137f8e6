"""A call by the name of a pool, and by any name to a cluster of one remote pool."""

import os
import sys

import pytest

from balancer import Client, Cluster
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
        assert client.send("rest", route="rest").status == 503
        assert client.function("pool_unless")("images") == "videos"
        assert client.function("misspelt")("none") == "images"
        # Only the first ignored route is logged, so no earlier one has counted as ignored.
        assert "'misspelt'" in cluster.wait_for_log("is ignored")


@pytest.mark.parametrize("workers", [0, 1])
def test_a_cluster_knows_the_names_of_its_pools(workers):
    pools = [{"name": "a", "handler": "builtins:abs"}, {"name": "b", "handler": "builtins:repr"}]
    with Cluster(pools, workers=workers, try_timeout=NEVER_S) as cluster:
        assert [cluster.function(name)(-1) for name in "ab"] == [1, "-1"]
        with pytest.raises(AttributeError, match="no function 'c'"):
            cluster.function("c")


def test_a_cluster_of_one_remote_pool_calls_its_function():
    address = free_address()
    command = [sys.executable, "-m", "balancer", "worker", HANDLER, "--bind", address]
    with (
        running(command, env=os.environ | {"POOL": "remote"}),
        Cluster({"name": "far", "endpoints": [address], "probe": True}) as cluster,
    ):
        assert cluster.function("pool_unless")(declining="none") == "remote"
