"""Ranges of workers with ``--on``, on a real Dask cluster on loopback."""

import os
import re
import signal
from pathlib import Path

import pytest

from balancer.system.process.process_state import descendants
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.clusters.cluster_processes import arguments_of
from tests.support.machines.dask_cluster import dask_cluster, processes
from tests.support.waiting import wait_until

JOBS = """
import os, time
from pathlib import Path

HERE = Path({folder!r})
NUMBER = os.environ["WORKER_NUMBER"]
if (HERE / "broken").exists():
    raise RuntimeError("no model")

def wait_for(name):
    while not (HERE / name).exists():
        time.sleep(0.01)

class Work:
    def hold(self, gate):
        (HERE / f"holds-{{NUMBER}}").touch()
        wait_for(gate)
        return int(NUMBER)

    def version(self, request):
        return {version}

    def close(self):
        (HERE / f"closes-{{NUMBER}}").touch()
        wait_for("may-close")
"""


@pytest.fixture(scope="module")
def dask(tmp_path_factory):
    with dask_cluster(tmp_path_factory.mktemp("dask")) as dask:
        yield dask


def write_jobs(folder: Path, version: int = 1) -> None:
    (folder / "jobs.py").write_text(JOBS.format(folder=str(folder), version=version))


def cluster_on(dask, folder: Path, workers: str) -> LaunchedCluster:
    write_jobs(folder)
    options = ("-w", workers, "--scale-down-after", "200ms", *LONG_TIMEOUTS)
    return LaunchedCluster("jobs:Work", "--on", dask.on, *options, cwd=folder)


def wait_for_zero(dask, cluster: LaunchedCluster) -> None:
    """Wait until every slot is free. A worker's process ends some time before the cluster learns of
    that, and the worker keeps its row in the status until then."""
    wait_until(lambda: not cluster.look()["workers"])
    assert not processes(dask)


def command(cluster: LaunchedCluster, *arguments: str):
    return command_here(*arguments, "--name", cluster.name)


def test_a_pool_grows_from_zero_with_free_numbers_and_shrinks_quietly(dask, tmp_path):
    with cluster_on(dask, tmp_path, "0..4") as cluster, asker(cluster.address) as client:
        wait_until((tmp_path / "closes-1").exists)
        held = [client.send("go", route="hold") for _ in range(2)]
        wait_until(lambda: len([*tmp_path.glob("holds-*")]) == 2)
        assert len(processes(dask)) == 3
        (tmp_path / "go").touch()
        assert sorted(client.reply(one).body for one in held) == [2, 3]
        (tmp_path / "may-close").touch()
        wait_for_zero(dask, cluster)
        assert len([*tmp_path.glob("closes-*")]) == 3
        assert client.ask("go", route="hold").body == 1
        log = cluster.log()
    assert (log.count("ready after"), log.count("in rotation")) == (1, 1)
    assert not re.search("is lost|cannot be used|restarting", log)


def test_the_status_shows_a_worker_as_stopping_until_it_has_ended(dask, tmp_path):
    with cluster_on(dask, tmp_path, "0..2") as cluster:
        wait_until((tmp_path / "closes-1").exists)
        status = cluster.look()
        [worker] = status["workers"]
        assert (worker["name"], worker["state"]) == ("Work-1", "stopping")
        assert (worker["why"], worker["is_scaling"]) == ("is not needed for now", True)
        assert {pool["name"]: pool["workers"] for pool in status["pools"]}["Work"] == 0
        (tmp_path / "may-close").touch()
        wait_for_zero(dask, cluster)


def test_the_command_kill_ends_a_stopping_worker_whose_close_hangs(dask, tmp_path):
    with cluster_on(dask, tmp_path, "0..2") as cluster:
        wait_until((tmp_path / "closes-1").exists)
        assert "Work-1 is killed" in command(cluster, "kill", "Work-1").stdout
        wait_for_zero(dask, cluster)
        assert "Work-1 is down already" in command(cluster, "kill", "Work-1").stdout
        assert "restarting" not in cluster.log()


def test_at_zero_new_code_is_proved_and_a_failing_start_is_given_up(dask, tmp_path):
    (tmp_path / "may-close").touch()
    with cluster_on(dask, tmp_path, "0..2") as cluster, asker(cluster.address) as client:
        wait_for_zero(dask, cluster)
        (tmp_path / "jobs.py").write_text("import no_such_package")
        failed = command(cluster, "restart", "--wait")
        assert "cannot start on any Dask worker (ModuleNotFoundError" in failed.stderr
        assert client.ask({}, route="version").body == 1
        wait_for_zero(dask, cluster)
        write_jobs(tmp_path, version=2)
        assert command(cluster, "restart", "--wait").returncode == 0
        assert client.ask({}, route="version").body == 2
        wait_for_zero(dask, cluster)
        (tmp_path / "broken").touch()
        assert client.ask({}, route="version", timeout_ms=100).status == 504
        cluster.wait_for_log("RuntimeError: no model")
        wait_for_zero(dask, cluster)


def test_spare_slots_outlast_scale_and_restarts_of_the_balancer_and_the_dask_process(
    dask, tmp_path
):
    (tmp_path / "may-close").touch()
    with cluster_on(dask, tmp_path, "1") as cluster:
        assert command(cluster, "scale", "Work", "0..3").returncode == 0
        wait_for_zero(dask, cluster)
        for module in ("balancer.router", "balancer.launcher.dask.engine"):
            children = descendants(cluster.launcher.pid)
            [pid] = [one for one in children if module in " ".join(arguments_of(one))]
            os.kill(pid, signal.SIGKILL)
        wait_until(lambda: cluster.log().count("back (pid") == 2)
        with asker(cluster.address) as client:
            assert client.ask("may-close", route="hold").body == 1
        wait_for_zero(dask, cluster)
        assert command(cluster, "scale", "Work", "2").returncode == 0
        cluster.wait_for_workers(2)
        assert len(processes(dask)) == 2
