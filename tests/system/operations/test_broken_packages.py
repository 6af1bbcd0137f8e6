"""A process of the launcher cannot start, because a package that it imports is broken."""

from contextlib import closing

from balancer import Client
from tests.support.cluster import LaunchedCluster
from tests.support.ports import free_port
from tests.support.processes import python_path
from tests.support.waiting import PATIENCE_S


def cluster_with_broken(package, folder, *options):
    (folder / "packages").mkdir()
    (folder / f"packages/{package}.py").write_text("raise SystemExit('half installed')")
    (folder / "jobs.py").write_text("def echo(request): return request")
    env = {"PYTHONPATH": python_path(folder / "packages")}
    return LaunchedCluster("jobs:echo", "-w", "1", *options, cwd=folder, env=env)


def test_the_cluster_gives_up_its_file_watcher_shows_why_and_serves_on(tmp_path):
    with cluster_with_broken("watchfiles", tmp_path, "--reload") as cluster:
        cluster.wait_for_log("| half installed")
        cluster.wait_for_log("again and again")
        with Client(cluster.address, timeout=PATIENCE_S) as client:
            assert client.call(1) == 1


def test_the_start_fails_without_its_process_for_dask(tmp_path):
    on = f"dask://127.0.0.1:{free_port()}"
    with closing(cluster_with_broken("distributed", tmp_path, "--on", on)) as cluster:
        cluster.start()
        assert cluster.launcher.wait(PATIENCE_S) == 1
        assert "Dask" in cluster.wait_for_log("again and again")
