"""``Cluster`` with a range of workers."""

import logging
import os

import pytest

from balancer import Cluster
from tests.support.handlers.embedded_jobs import LONG_LIMITS, double
from tests.support.handlers.jobs import work
from tests.support.waiting import NEVER_S, Gate, wait_until


def names(cluster):
    return [worker["name"] for worker in cluster.status()["workers"]]


def bounds(cluster):
    pool = next(pool for pool in cluster.status()["pools"] if pool["name"])
    return pool["workers_min"], pool["workers_max"]


def wait_for_no_worker(cluster):
    wait_until(lambda: not names(cluster), what="the last worker has stopped")


def test_the_start_waits_for_the_lower_bound_and_requests_add_workers(tmp_path):
    gate = Gate(tmp_path / "gate")
    with Cluster(work, workers="2..4", scale_down_after=NEVER_S, **LONG_LIMITS) as cluster:
        assert [worker["state"] for worker in cluster.status()["workers"]] == ["idle", "idle"]
        calls = [cluster.submit({"until": gate.path}) for _ in range(3)]
        wait_until(lambda: [one["state"] for one in cluster.status()["workers"]] == ["busy"] * 3)
        gate.open()
        assert len({call.result()["pid"] for call in calls}) == 3


def test_from_zero_the_handler_runs_in_a_worker_and_nothing_is_a_warning(caplog):
    with Cluster(work, workers="0..4", scale_down_after="100ms") as cluster:
        wait_for_no_worker(cluster)
        assert cluster.call({})["pid"] != os.getpid()
        wait_for_no_worker(cluster)
        assert len(list(cluster.map([{}] * 100))) == 100
        wait_for_no_worker(cluster)
    assert [record.message for record in caplog.records if record.levelno > logging.INFO] == []


def test_a_cluster_without_workers_can_be_restarted_and_scaled():
    with Cluster(double, workers="0..2", scale_down_after="100ms") as cluster:
        wait_for_no_worker(cluster)
        cluster.restart()
        assert cluster.call(2) == 4
        wait_for_no_worker(cluster)
        cluster.scale("2..8")
        assert bounds(cluster) == (2, 8)
        wait_until(lambda: names(cluster) == ["double-1", "double-2"])
        cluster.scale(3)
        assert bounds(cluster) == (3, 3)
        wait_until(lambda: [one["state"] for one in cluster.status()["workers"]] == ["idle"] * 3)
        with pytest.raises(ValueError, match=r"8\.\.1"):
            cluster.scale("8..1")


def test_a_pool_without_workers_still_counts_as_a_pool_to_scale():
    pools = [{"handler": double, "workers": 1}, {"handler": work, "workers": "0..2"}]
    with Cluster(pools, scale_down_after="100ms") as cluster:
        wait_until(lambda: names(cluster) == ["double-1"])
        with pytest.raises(
            ValueError, match=r"name the pool to scale .*; the pools are: double, work"
        ):
            cluster.scale(2)


@pytest.mark.parametrize("workers", ["4..2", "0..0", "1..", "1..9999"])
def test_a_bad_range_is_refused_in_one_line(workers):
    with pytest.raises(ValueError, match=r"\Aworkers: .*\Z"):
        Cluster(double, workers=workers)
