"""The command ``reload`` for a ``Cluster`` in a Python program."""

from balancer import Cluster
from tests.support.cluster import command_here
from tests.support.waiting import PATIENCE_S


def test_it_is_refused_and_the_worker_stays():
    with Cluster(
        "tests.support.handlers.remote_worker_jobs:Jobs", workers=1, timeout=PATIENCE_S
    ) as cluster:
        pid = cluster.call.pid(0)
        refused = command_here("reload", "--name", cluster.name)
        assert refused.returncode == 1
        assert "Python program" in refused.stderr
        assert cluster.call.pid(0) == pid
