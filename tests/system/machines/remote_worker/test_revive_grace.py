"""The log's advice for a request that gets a 503 while a crashed remote worker loads."""

import os
import signal

import pytest

from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.waiting import NEVER_S

HANDLER = "tests.support.handlers.remote_worker_jobs:SlowStart"


def ask_after_a_crash(folder, worker, *options):
    with cluster_for(folder, worker.address, *options) as cluster:
        wait_for_links(cluster, 1)
        os.kill(cluster.client.call(0, route="pid"), signal.SIGKILL)
        cluster.wait_for_log("does not complete the handshake")
        status = cluster.client.send(0, route="pid").status
    return status, "set --revive-grace" in cluster.log()


@pytest.mark.short_limit
def test_the_advice_lets_a_request_wait_for_the_worker(tmp_path):
    with Worker(tmp_path, HANDLER) as worker:
        assert ask_after_a_crash(tmp_path, worker) == (503, True)
        assert ask_after_a_crash(tmp_path, worker, f"--revive-grace={NEVER_S}s") == (200, False)


@pytest.mark.short_limit
def test_a_hang_gets_no_advice_that_cannot_help(tmp_path):
    options = "--try-timeout=1s", "--deadline=60s", f"--revive-grace={NEVER_S}s"
    with (
        Worker(tmp_path, HANDLER) as first,
        Worker(tmp_path, HANDLER) as second,
        cluster_for(tmp_path, [first.address, second.address], *options) as cluster,
    ):
        wait_for_links(cluster, 2)
        assert cluster.client.send(NEVER_S, route="sleep").status in (503, 504)
    assert "set --revive-grace" not in cluster.log()
