"""Clients and workers reach a cluster by IPv6, too."""

import http.client
import socket
import sys
from contextlib import closing

import pytest

import balancer
from tests.support.cluster import LaunchedCluster
from tests.support.ports import free_port
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S


@pytest.fixture(autouse=True)
def _needs_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this machine has no IPv6")


def test_a_cluster_can_have_ipv6_addresses_alone():
    worker_address, address = (f"tcp://[::1]:{free_port()}" for _ in range(2))
    with (
        running(
            [sys.executable, "-m", "balancer.worker", "workers.demo:echo", "--bind", worker_address]
        ),
        balancer.Cluster({"endpoints": [worker_address]}, bind=address) as cluster,
    ):
        assert cluster.address == address
        assert cluster.call("hello") == "hello"


def test_http_is_served_on_an_ipv6_address():
    address = f"[::1]:{free_port()}"
    with (
        LaunchedCluster("workers.demo:echo", "-w", "1", "--http", address),
        closing(http.client.HTTPConnection(address, timeout=PATIENCE_S)) as connection,
    ):
        connection.request("POST", "/", "1", {"Content-Type": "application/json"})
        assert connection.getresponse().status == 200
