"""The commands ``drain``, ``ready``, ``kill`` and ``reload`` for a cluster with ``--on``."""

import pytest

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.machines.dask_cluster import dask_cluster
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = "import os\ndef work(request): return {!r}, os.getpid()"


@pytest.fixture(scope="module")
def dask(tmp_path_factory):
    with dask_cluster(tmp_path_factory.mktemp("dask")) as dask:
        yield dask


@pytest.fixture
def cluster(dask, tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS.format("old"))
    options = ("--on", dask.on, "-w", "1", *LONG_TIMEOUTS)
    with LaunchedCluster("jobs:work", *options, cwd=tmp_path) as cluster:
        cluster.wait_for_workers(1)
        yield cluster


def version_and_pid(cluster):
    with Client(cluster.address, timeout=PATIENCE_S) as client:
        return tuple(client.call(0))


def test_a_worker_cannot_be_drained_but_is_replaced_after_a_kill(cluster):
    _, pid = version_and_pid(cluster)
    for command in ("drain", "ready"):
        refused = command_here(command, "work-1", "--name", cluster.name)
        assert refused.returncode == 1
        assert "scale" in refused.stderr
    assert version_and_pid(cluster) == ("old", pid)
    assert command_here("kill", "work-1", "--name", cluster.name).returncode == 0
    wait_until(lambda: not is_alive(pid))
    wait_until(lambda: cluster.log().count("ready after") == 2)
    assert version_and_pid(cluster)[1] != pid


def test_reload_waits_for_the_new_code_and_fails_for_broken_code(cluster, tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS.format("the new one"))
    assert command_here("reload", "--name", cluster.name).returncode == 0
    assert version_and_pid(cluster)[0] == "the new one"
    (tmp_path / "jobs.py").write_text("import no_such_package")
    failed = command_here("reload", "--name", cluster.name)
    assert failed.returncode == 1
    assert "no_such_package" in failed.stderr
    assert version_and_pid(cluster)[0] == "the new one"
