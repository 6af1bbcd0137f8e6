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
