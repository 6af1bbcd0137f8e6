"""Many workers start together at their first try, and the cluster answers meanwhile."""

import os
import signal
import sys

import pytest

from balancer.protocol.control.queries import ask
from tests.support.cluster import LaunchedCluster
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.exhaustive

HANDLER = "tests.faults.scaling.many_workers_jobs:echo"


def scale(cluster, workers):
    assert "error" not in ask(cluster.name, "scale", PATIENCE_S, pool="echo", workers=workers)


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_more_workers_are_forked_than_the_templates_socket_holds_messages():
    with LaunchedCluster(HANDLER, "-w", "1", "--preload", "--no-restart") as cluster:
        template = cluster.look()["templates"][0]["pid"]
        os.kill(template, signal.SIGSTOP)
        scale(cluster, 200)
        os.kill(template, signal.SIGCONT)
        cluster.wait_for_workers(200)
        assert [one["pid"] for one in cluster.look()["templates"]] == [template]


@pytest.mark.short_limit  # the workers would all start during a pause of the test
def test_commands_are_answered_while_workers_wait_for_their_start():
    with LaunchedCluster(HANDLER, "-w", "1", "--no-restart") as cluster:
        scale(cluster, 200)
        assert None in [worker["pid"] for worker in cluster.look()["workers"]]
        scale(cluster, 40)
        wait_until(lambda: len(cluster.look()["workers"]) == 40)
        cluster.wait_for_workers(40)
