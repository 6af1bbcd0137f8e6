"""While the balancer does not answer, the status says that, and nothing untrue of the workers."""

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import zmq

from balancer.protocol.control.readiness import why_not_ready
from balancer.protocol.control.status_text import render
from tests.support.cluster import LaunchedCluster, command_here, run_cluster_command
from tests.support.clusters.steps import WORK, balancer_pid, paused, wait_until_all
from tests.support.waiting import PATIENCE_S, wait_until

SILENT = "the balancer does not answer"


def status_without_balancer(cluster: LaunchedCluster, *, is_dead: bool = False) -> dict[str, Any]:
    """Return a status from the time in which the balancer is frozen or dead. The launcher may
    replace a dead one before it is asked, so this can take several balancers."""

    def look() -> dict[str, Any] | None:
        pid = balancer_pid(cluster)
        with paused(pid):
            if is_dead:
                os.kill(pid, signal.SIGKILL)
            status = cluster.look()
        return None if status["totals"] else status

    return wait_until(look, what="a status without the balancer")


def states(status: dict[str, Any]) -> list[tuple[str, str]]:
    return [(worker["state"], worker["why"]) for worker in status["workers"]]


@pytest.fixture(params=["-w 1", "-w 1 --concurrency 4", "-w 1..3"])
def cluster(request: pytest.FixtureRequest) -> Iterator[LaunchedCluster]:
    with LaunchedCluster(WORK, *request.param.split()) as cluster:
        wait_until_all(cluster, "idle")
        yield cluster


def test_the_state_of_a_running_worker_is_unknown(cluster: LaunchedCluster) -> None:
    for is_dead in (False, True):
        status = status_without_balancer(cluster, is_dead=is_dead)
        assert states(status) == [("unknown", SILENT)]
        assert why_not_ready(status) == SILENT
        [worker] = status["workers"]
        [row] = [line for line in render(status).splitlines() if line.startswith(worker["name"])]
        assert row.split()[1:11] == ["unknown", str(worker["pid"]), *"-----0--"]
        wait_until_all(cluster, "idle")


def test_the_state_of_an_endpoint_is_unknown(tmp_path: Path) -> None:
    config = tmp_path / "cluster.toml"
    config.write_text(f'[[pool]]\nname = "other"\nendpoints = ["ipc://{tmp_path}/w"]\n')
    with zmq.Context() as context, context.socket(zmq.REP) as worker:
        worker.bind(f"ipc://{tmp_path}/w")
        with LaunchedCluster("--config", str(config)) as cluster:
            assert states(status_without_balancer(cluster)) == [("unknown", SILENT)]


def test_what_the_launcher_knows_is_still_said() -> None:
    with LaunchedCluster(WORK, "-w", "2", "--no-restart") as cluster:
        cluster.wait_for_workers(2)
        drained, killed = (worker["name"] for worker in cluster.look()["workers"])
        command_here("drain", drained, "--name", cluster.name)
        wait_until(lambda: cluster.worker(drained)["state"] == "drained")
        cluster.kill(killed)
        wait_until(lambda: "restart is off" in cluster.worker(killed)["why"])
        assert states(status_without_balancer(cluster)) == states(cluster.look())


@pytest.mark.parametrize("command", ["status", "events", WORK], ids=["status", "events", "start"])
def test_a_command_says_how_to_continue_a_suspended_launcher(command: str) -> None:
    with LaunchedCluster(WORK, "-w", "1") as cluster:
        pid, words = cluster.launcher.pid, run_cluster_command(command, "--name", cluster.name)
        with paused(pid):
            done = subprocess.run(words, capture_output=True, text=True, timeout=PATIENCE_S)
            assert done.returncode != 0
            assert f"continue it with 'fg' or 'kill -CONT {pid}'" in done.stderr
            os.kill(pid, signal.SIGCONT)
            assert cluster.look()["workers"]
