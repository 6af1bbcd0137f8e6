"""A ``Cluster`` knows the names of its tasks while its balancer is being replaced."""

import os
import signal

from balancer import Cluster
from tests.support.waiting import PATIENCE_S


def test_a_call_by_name_waits_for_the_next_balancer(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    source = "from balancer import task\n@task\ndef double(number): return 2 * number"
    (tmp_path / "named_jobs.py").write_text(source)
    with Cluster("named_jobs", workers=1, timeout=PATIENCE_S) as cluster:
        os.kill(cluster.status()["cluster"]["balancer_pid"], signal.SIGKILL)
        assert cluster.call.double(2) == 4
