"""The threads and variables that a worker gets."""

import os

import pytest

from balancer import Cluster, Executor
from balancer.config import cpus
from balancer.config.loading import from_options
from balancer.launcher.workers.arguments_and_environment import worker_environment
from tests.support.waiting import PATIENCE_S


@pytest.fixture(autouse=True)
def sixteen_cores(monkeypatch):
    monkeypatch.setattr(cpus, "usable_cpus", lambda: 16)
    for name in [name for name in os.environ if name.endswith("_THREADS")]:
        monkeypatch.delenv(name)


def environment(*workers, **env):
    config = from_options([{"handler": "a:b", "workers": n, "env": env} for n in workers], {})
    return worker_environment(config, config.pools[0], 1)


@pytest.mark.parametrize(("workers", "threads"), [([1], "16"), ([2, 3], "3"), ([17], "1")])
def test_the_workers_of_all_pools_share_the_cores(workers, threads):
    found = environment(*workers)
    assert found["OMP_NUM_THREADS"] == found["OPENBLAS_NUM_THREADS"] == threads


def test_a_users_number_of_threads_holds():
    assert "OPENBLAS_NUM_THREADS" not in environment(2, OMP_NUM_THREADS=3)
    assert environment(2, MKL_NUM_THREADS=3)["MKL_NUM_THREADS"] == "3"


def test_the_first_worker_of_an_executor_leaves_cores_for_later_ones():
    with Executor(max_workers=3) as executor:
        assert executor.submit(os.getenv, "OMP_NUM_THREADS").result(PATIENCE_S) == "5"


def test_a_python_program_gives_its_workers_variables():
    with Cluster({"handler": "os:getenv", "worker": [{"env": {"GPU": 4}}]}) as cluster:
        assert [cluster.call("GPU"), cluster.call("WORKER_NUMBER")] == ["4", "1"]
