"""A long job, and the limits that grow with it, cost no quick call its answer."""

from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from balancer.cli.main import main
from balancer.protocol.control.queries import ask
from tests.support.clients import asker
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.proxy import Proxy
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.real_limits

QUICK_S = 15
CODE = """
import os, time
def work(until):
    time.sleep(0.1)
    while until and not os.path.exists(until):
        time.sleep(0.01)
    return {version!r}
"""


def deploy(folder, version):
    (folder / "jobs.py").write_text(CODE.format(version=version))


@pytest.fixture
def site(tmp_path):
    """Three machines. The first runs a job until the file "end" exists, and the second is behind a
    proxy, which can make it vanish."""
    deploy(tmp_path, "old")
    with ExitStack() as stack:
        workers = []
        for name in ("busy", "far", "near"):
            (tmp_path / name).mkdir()
            workers.append(stack.enter_context(Worker(tmp_path / name, "jobs:work", cwd=tmp_path)))
        proxy = stack.enter_context(Proxy(workers[1].address))
        first = workers[0].address
        cluster = stack.enter_context(cluster_for(tmp_path, first, "--try-timeout", "4m"))
        stack.callback((tmp_path / "end").touch)
        wait_for_links(cluster, 1)
        job = cluster.client.submit("end", timeout=10 * PATIENCE_S)
        cluster.wait_for_holder()
        ask(
            cluster.name,
            "endpoints",
            pool="remote",
            endpoints=[first, proxy.address, workers[2].address],
        )
        wait_for_links(cluster, 3)
        yield SimpleNamespace(cluster=cluster, proxy=proxy, near=workers[2], job=job)


def quick_calls(site):
    calls = [site.cluster.client.submit(None, timeout=QUICK_S) for _ in range(4)]
    return {call.result() for call in calls}


def test_quick_calls_leave_a_vanished_machine_in_time(site):
    site.proxy.freeze()
    assert quick_calls(site) == {"old"}
    # The call counts as undelivered, not as lost, if the machine still owes the answer to an order
    # for its supervisor. Either way, one call must have been given to the vanished machine.
    site.cluster.wait_for_log("attempt 2 after remote-2")


def test_quick_calls_outlast_a_missed_restart_a_deploy_and_a_stop(site, tmp_path):
    cluster = site.cluster
    site.proxy.freeze()
    cluster.wait_for_log("remote-2 is lost")
    deploy(tmp_path, "new")
    main(["restart", "remote-2", "--name", cluster.name])
    cluster.wait_for_log("left out remote-2")
    main(["restart", "remote-1", "--name", cluster.name])  # which waits for the long job
    assert quick_calls(site) == {"old"}

    site.near.process.terminate()
    site.near.process.wait(PATIENCE_S)
    site.proxy.thaw()
    cluster.wait_for_log("remote-2 finishes its requests, then restarts: it has missed a restart")
    assert quick_calls(site) == {"new"}

    (tmp_path / "end").touch()
    assert site.job.result() == "old"
    wait_until(lambda: cluster.log().count("the restart of the endpoints is complete") == 2)
    assert quick_calls(site) == {"new"}

    last = cluster.client.submit("stop", timeout=PATIENCE_S)
    cluster.wait_for_holder()
    cluster.launcher.terminate()
    wait_until(lambda: cluster.look()["cluster"]["draining"])
    with asker(cluster.address) as stranger:  # a Client would wait for the next cluster
        assert {stranger.ask(None).reason for _ in range(3)} == {"draining"}
    (tmp_path / "stop").touch()
    assert last.result() == "new"
    assert cluster.log().count("503 draining") == 1
