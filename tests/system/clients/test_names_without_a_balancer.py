"""A ``Cluster`` knows the names of its tasks while its balancer is being replaced."""

import os
import signal

from balancer import Cluster
from tests.support.waiting import PATIENCE_S


def test_a_call_by_name_is_answered_by_the_next_balancer():
    with Cluster("tests.system.clients.forking:Jobs", workers=1, timeout=PATIENCE_S) as cluster:
        os.kill(cluster.status()["cluster"]["balancer_pid"], signal.SIGKILL)
        assert cluster.call.echo(2) == 2
