"""Clients and workers reach the balancer by IPv6, too."""

import socket
import subprocess
import sys

import pytest

from balancer import Cluster
from tests.support.processes import PROJECT


def free_address() -> str:
    with socket.socket(socket.AF_INET6) as found:
        try:
            found.bind(("::1", 0))
        except OSError:
            pytest.skip("this machine has no IPv6")
        return f"tcp://[::1]:{found.getsockname()[1]}"


def test_a_cluster_can_have_ipv6_addresses_alone() -> None:
    worker_address, address = free_address(), free_address()
    command = [sys.executable, "-m", "workers", "workers.demo:echo", "--bind", worker_address]
    with subprocess.Popen(command, cwd=PROJECT) as worker:
        try:
            with Cluster({"endpoints": [worker_address]}, bind=address) as cluster:
                assert cluster.address == address
                assert cluster.call("hello") == "hello"
        finally:
            worker.terminate()
