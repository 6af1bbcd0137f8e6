"""A connection with a key outlasts a message that delays its heartbeats, but not silence."""

import sys

import pytest

from balancer import Client
from balancer.errors import Unavailable
from tests.curve_gateway.conftest import keyed_cluster
from tests.remote_worker.running import TIMEOUT_S, Worker, cluster_for, wait_for_links
from tests.slow_relay import SlowRelay

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has TCP_INFO")
MB = 1_000_000


def test_the_link_to_a_worker(tmp_path):
    with (
        Worker(tmp_path) as worker,
        SlowRelay(worker.address, bytes_per_s=MB) as relay,
        cluster_for(tmp_path, relay.address, "--try-timeout", "25s") as cluster,
    ):
        wait_for_links(cluster, 1)
        assert len(cluster.client.call(bytes(3 * MB), route="echo", once=True)) == 3 * MB
        relay.is_frozen = True
        cluster.wait_for_log("it answers no heartbeats", TIMEOUT_S)


def test_the_connection_of_a_client(tmp_path):
    with (
        keyed_cluster(tmp_path) as cluster,
        SlowRelay(cluster.address, bytes_per_s=MB) as relay,
        Client(relay.address, key=tmp_path / "cluster.key") as client,
    ):
        assert len(client.call({"size": 5 * MB})) == 5 * MB
        assert cluster.look()["totals"]["requests"] == 1
        relay.is_frozen = True
        with pytest.raises(Unavailable):  # on an open connection, it would be a timeout
            client.call(1, timeout=7)
