"""A busy remote worker with long limits keeps its job while the network stalls."""

import sys
import time
from contextlib import contextmanager

import pytest

from tests.support.machines.remote_worker import SECRET, Worker, cluster_for, wait_for_links
from tests.support.proxy import Proxy
from tests.support.waiting import wait_until
from tests.system.concurrency.lane_cluster import HANDLER, Calls

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has TCP_INFO")


@contextmanager
def behind_proxy(folder, lanes, secrets):
    limits = "--try-timeout", "4m", "--deadline", "5m", "--drain-timeout", "1s"
    with (
        Worker(folder, HANDLER, secrets, arguments=("--concurrency", str(lanes))) as worker,
        Proxy(worker.address) as proxy,
        cluster_for(folder, proxy.address, *limits, secrets=secrets) as cluster,
    ):
        wait_for_links(cluster, 1)
        yield proxy, cluster, Calls(cluster.client, folder)


@pytest.mark.real_limits
def test_a_job_outlasts_a_stall_that_an_idle_worker_does_not(tmp_path):
    with behind_proxy(tmp_path, 1, ()) as (proxy, cluster, calls):
        jobs = calls.hold("wait", 1)
        proxy.freeze()
        time.sleep(3)
        proxy.thaw()
        assert [one["attempt"] for one in calls.finish(jobs)] == [1]
        proxy.freeze()
        cluster.wait_for_log("answers no heartbeats")


@pytest.mark.real_limits
def test_a_silent_worker_with_lanes_gets_no_request_and_is_not_blocked(tmp_path):
    with behind_proxy(tmp_path, 4, (SECRET,)) as (proxy, cluster, calls):
        jobs = calls.hold("wait", 2)
        proxy.freeze()
        wait_until(lambda: "gets no new requests" in str(cluster.look()["workers"]))
        jobs.append(calls.submit("wait", {"n": 2}))
        time.sleep(2)
        assert cluster.look()["workers"][0]["running"] == 2
        proxy.thaw()
        calls.wait_for("begun", 3)
        assert [one["attempt"] for one in calls.finish(jobs)] == [1, 1, 1]
        assert "blocked" not in cluster.log()
