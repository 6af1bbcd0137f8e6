"""The defaults that keep other users away from a cluster, and let its cleanup finish."""

import os
import subprocess

import pytest

from balancer import Client
from balancer.config.cluster import SHORT_GRACE_S
from tests.support.cluster import LaunchedCluster, run_cluster_command
from tests.support.fixtures.secured_cluster import write_files
from tests.support.ports import free_port
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

COLLECTOR = """
import pathlib, time

class Collector:
    def __call__(self, path):
        self.path = pathlib.Path(path)
        return "accepted"

    def close(self):
        time.sleep({})
        self.path.touch()
"""


def test_call_finds_the_private_socket_of_a_cluster_with_a_token(tmp_path):
    name = f"test-{os.getpid()}-token"
    environment = os.environ | {"CLUSTER_NAME": name}
    options = "--http", f"127.0.0.1:{free_port()}", "--token", write_files(tmp_path)["token"]
    command = run_cluster_command("workers.demo:echo", "-w", "1", *options)
    piped = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, cwd=PROJECT, env=environment, **piped) as cluster:
        try:
            assert any(b"ready on ipc://" in line for line in cluster.stdout)
            call = run_cluster_command("call", "hello")
            answer = subprocess.check_output(call, env=environment, timeout=PATIENCE_S)
            assert b"hello" in answer
        finally:
            cluster.terminate()
            cluster.communicate()


@pytest.mark.short_limit
@pytest.mark.parametrize("concurrency", [1, 2])
def test_a_slow_close_finishes_with_the_defaults(concurrency, tmp_path):
    (tmp_path / "jobs.py").write_text(COLLECTOR.format(SHORT_GRACE_S + 0.5))
    options = "-w", "1", f"--concurrency={concurrency}"
    with LaunchedCluster("jobs:Collector", *options, cwd=tmp_path) as cluster:
        with Client(cluster.address, timeout=PATIENCE_S) as client:
            client.call(str(tmp_path / "stored"))
        cluster.launcher.terminate()
        assert cluster.launcher.wait(PATIENCE_S) == 0
    assert (tmp_path / "stored").exists()
