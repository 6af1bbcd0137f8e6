"""The cleanup of a hung run does not undo what another run of its request has answered."""

import shutil
import signal
from contextlib import ExitStack

import pytest

from balancer import Client
from tests.support.cluster import LaunchedCluster
from tests.support.containment import jobs
from tests.support.containment.clusters import JOBS, worker_of
from tests.support.machines.dask_cluster import dask_cluster
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.processes import is_alive
from tests.support.waiting import wait_until

HANDLER = f"{JOBS}:Jobs"
LIMITS = ("--try-timeout", "2s")


def has_unwound(folder):
    """Wait for the end of the run that hangs, and return whether its cleanup has run."""
    hung = worker_of(folder)
    wait_until(lambda: not is_alive(hung))
    return (folder / "unwound").exists()


@pytest.mark.short_limit
@pytest.mark.parametrize(
    "options", [(), ("--preload", "--hedge-after", "0.1s")], ids=["timed out", "hedged"]
)
def test_a_local_run_is_killed_after_a_call_an_item_and_a_stream(tmp_path, options):
    call, item, stream = folders = [tmp_path / name for name in ("call", "item", "stream")]
    for folder in folders:
        folder.mkdir()
    with (
        LaunchedCluster(HANDLER, "-w", "4", *LIMITS, *options) as cluster,
        Client(cluster.address) as client,
    ):
        assert client.call(str(call), route="hang_at_first") == "done"
        assert [*client.map([str(item)], route="hang_at_first")] == ["done"]
        assert [*client.stream(str(stream), route="hang_at_first_in_stream")] == ["done"]
        assert not [*filter(has_unwound, folders)]


@pytest.mark.short_limit
@pytest.mark.parametrize("end", [None, signal.SIGTERM], ids=["cluster runs", "cluster stops"])
def test_a_remote_run_that_a_hedge_has_overtaken_does_not_unwind(tmp_path, end):
    with ExitStack() as stack:
        addresses = []
        for name in "ab":
            (tmp_path / name).mkdir()
            addresses.append(stack.enter_context(Worker(tmp_path / name, HANDLER)).address)
        options = *LIMITS, "--hedge-after", "0.1s"
        cluster = stack.enter_context(cluster_for(tmp_path, [*addresses], *options))
        wait_for_links(cluster, 2)
        assert cluster.client.call(str(tmp_path), route="hang_at_first") == "done"
        if end:
            cluster.launcher.send_signal(end)
        assert not has_unwound(tmp_path)


@pytest.mark.short_limit
def test_a_run_on_dask_does_not_unwind_before_the_next_one(tmp_path):
    (project := tmp_path / "project").mkdir()
    shutil.copy(jobs.__file__, project)
    options = "-w", "2", *LIMITS
    with (
        dask_cluster(tmp_path) as dask,
        LaunchedCluster("jobs:Jobs", *options, "--on", dask.on, cwd=project) as cluster,
        Client(cluster.address) as client,
    ):
        cluster.wait_for_workers(2)
        assert client.call(str(tmp_path), route="hang_at_first") == "done"
        assert not has_unwound(tmp_path)
