"""Neither Dask's settings for itself nor other people's Dask tasks harm our workers."""

import os
import subprocess
import sys

import pytest

from balancer import Client
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.machines.dask_cluster import dask_cluster

JOBS = """
import os
def subtract(a, b=1): return a - b
def look(_): return os.getpid(), os.environ.get("MALLOC_TRIM_THRESHOLD_")
"""
POOLS = """
[[pool]]
name = "usual"
handler = "jobs:look"
routes = ["usual"]

[[pool]]
name = "own"
handler = "jobs:look"
routes = ["own"]
env = { MALLOC_TRIM_THRESHOLD_ = "65536" }
"""
HOLD_THE_GIL = """
import ctypes, sys, distributed
with distributed.Client(sys.argv[1]) as client:
    assert client.submit(lambda: ctypes.PyDLL(None).sleep(60)).result() == 0
"""


@pytest.fixture
def dask(tmp_path, tmp_path_factory):
    (tmp_path / "jobs.py").write_text(JOBS)
    as_under_a_nanny = {**os.environ, "MALLOC_TRIM_THRESHOLD_": "65536"}
    with dask_cluster(tmp_path_factory.mktemp("dask"), env=as_under_a_nanny) as dask:
        yield dask


def test_the_nannys_setting_for_malloc_reaches_only_a_pool_that_sets_it(dask, tmp_path):
    (tmp_path / "pools.toml").write_text(POOLS)
    options = ["--config", "pools.toml", "--on", dask.on, "-w", "1", *LONG_TIMEOUTS]
    with LaunchedCluster(*options, cwd=tmp_path) as cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(2)
        assert [client.ask(1, route=name).body[1] for name in ("usual", "own")] == [None, "65536"]


def test_a_worker_on_dask_takes_a_call_with_keywords(dask, tmp_path):
    options = ["jobs:subtract", "--on", dask.on, "-w", "1", *LONG_TIMEOUTS]
    with LaunchedCluster(*options, cwd=tmp_path) as cluster, Client(cluster.address) as client:
        subtract = client.function("subtract", chunksize=2)
        assert subtract(b={2}, a={1, 2}) == {1}
        assert [*subtract.map([5, 6], b=2)] == [3, 4]


@pytest.mark.real_limits
def test_a_dask_task_that_holds_the_gil_for_a_minute_costs_no_worker(dask, tmp_path):
    options = ["jobs:look", "--on", dask.on, "-w", "1"]
    with LaunchedCluster(*options, cwd=tmp_path) as cluster, asker(cluster.address) as client:
        before = client.ask(1).body
        scheduler = dask.on.replace("dask:", "tcp:")
        subprocess.run([sys.executable, "-c", HOLD_THE_GIL, scheduler], check=True)
        assert client.ask(1).body == before
