"""A call is recorded for the next balancer even if no file descriptor is left."""

import os
import resource
import signal
import sys

import pytest

from balancer import Client
from tests.support.clients import Record
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.cluster_processes import children_of
from tests.support.waiting import PATIENCE_S, wait_until


@pytest.mark.skipif(sys.platform != "linux", reason="prlimit needs Linux")
def test_a_workers_first_call_is_recorded_even_if_no_descriptor_is_left(tmp_path) -> None:
    record, gate = Record(tmp_path / "runs"), tmp_path / "gate"
    job = {"record": record.path, "until": str(gate)}
    with (
        LaunchedCluster("tests.support.handlers.jobs:work", "-w", "4") as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        cluster.wait_for_workers(4)
        [balancer] = children_of(cluster.launcher.pid, "balancer.router")
        try:
            client.submit(job)  # it connects the client while that is still possible
            wait_until(record.runs, what="the first run")
            resource.prlimit(balancer, resource.RLIMIT_NOFILE, (3, 3))
            client.submit(job)
            wait_until(lambda: len(record.runs()) == 2, what="the second run")
            os.kill(balancer, signal.SIGKILL)
            client.call({"sleep_s": 0.5})  # it comes after the resent calls
            assert len(record.runs()) == 2
        finally:
            gate.touch()
