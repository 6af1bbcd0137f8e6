"""A module as a handler serves each of its tasks by name, however the cluster is started."""

import os
import sys
from pathlib import Path

import pytest

from balancer import Client, Cluster, NoRoute
from tests.support.cluster import LaunchedCluster, command_here, run_cluster_command
from tests.support.ports import free_address
from tests.support.processes import running
from tests.system.handlers import task_module

CODE = Path(task_module.__file__).read_text()
NEW_TASK = "\n@task\ndef added():\n    return 'new'\n"


@pytest.fixture
def project(tmp_path: Path) -> Path:
    (tmp_path / "shop.py").write_text(CODE)
    return tmp_path


def assert_serves_the_tasks(client: Client) -> None:
    assert client.function("add")(1, b=2) == 3
    assert client.function("shout")("a") == "A"
    with pytest.raises(NoRoute):
        client.function("helper")("a")


@pytest.mark.parametrize(
    ("handler", "workers"), [(task_module, 1), (task_module.__name__, 1), (task_module, 0)]
)
def test_a_program_passes_a_module_or_its_name(handler, workers: int) -> None:
    with Cluster(handler, workers=workers) as cluster:
        assert_serves_the_tasks(cluster)
        assert cluster.function(task_module.add)(2, 3) == 5
        pids = [one["pid"] for one in cluster.status()["workers"]] if workers else [os.getpid()]
        assert pids == [cluster.function("pid")()]


def test_a_script_serves_itself(project: Path) -> None:
    main = (
        "if __name__ == '__main__':\n"
        "    import sys, balancer\n"
        "    with balancer.Cluster(sys.modules[__name__], workers=1) as cluster:\n"
        "        sys.exit(cluster.function(add)(20, 22))\n"
    )
    (project / "shop.py").write_text(CODE + main)
    with running([sys.executable, "shop.py"], cwd=project) as script:
        assert script.wait() == 42


def test_a_restart_serves_a_new_task_of_a_module_in_a_toml_file(project: Path) -> None:
    (project / "cluster.toml").write_text('[[pool]]\nhandler = "shop"\nworkers = 1\n')
    with (
        LaunchedCluster("--config", "cluster.toml", cwd=project) as cluster,
        Client(cluster.address) as client,
    ):
        assert_serves_the_tasks(client)
        (project / "shop.py").write_text(CODE + NEW_TASK)
        assert command_here("restart", "--wait", "--name", cluster.name).returncode == 0
        assert client.function("added")() == "new"


def test_a_saved_module_serves_its_new_task(project: Path) -> None:
    with (
        LaunchedCluster("shop", "-w", "1", "--reload", cwd=project) as cluster,
        Client(cluster.address) as client,
    ):
        cluster.wait_for_log("reload on save")
        assert_serves_the_tasks(client)
        (project / "draft").write_text(CODE + NEW_TASK)
        (project / "draft").replace(project / "shop.py")
        cluster.wait_for_log("reloaded: the new code runs")
        assert client.function("added")() == "new"


def test_a_standalone_worker_serves_a_module(project: Path) -> None:
    address = free_address()
    with (
        running(run_cluster_command("worker", "shop", "--bind", address), cwd=project),
        Cluster({"endpoints": [address]}) as cluster,
    ):
        assert_serves_the_tasks(cluster)
