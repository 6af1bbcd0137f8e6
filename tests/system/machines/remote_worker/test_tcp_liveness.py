"""A connection with a key outlasts a message that delays its heartbeats, but not silence."""

import sys

import pytest

from balancer import Client
from tests.support.cluster import LaunchedCluster
from tests.support.fixtures.keyed_cluster import LONG_LIMITS, keyed_cluster
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.ports import free_address
from tests.support.proxy import Proxy
from tests.support.waiting import NEVER_S, PATIENCE_S

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has TCP_INFO")
MB = 1_000_000


@pytest.mark.real_limits
def test_a_slow_link_to_a_worker_is_kept_and_a_frozen_one_is_lost(tmp_path):
    with (
        Worker(tmp_path) as worker,
        Proxy(worker.address, bytes_per_s=MB) as proxy,
        cluster_for(tmp_path, proxy.address, *LONG_LIMITS) as cluster,
    ):
        wait_for_links(cluster, 1)
        echo = cluster.client.call(bytes(3 * MB), route="echo", once=True, timeout=NEVER_S)
        assert len(echo) == 3 * MB
        proxy.freeze()
        cluster.wait_for_log("it answers no heartbeats")


@pytest.mark.real_limits
def test_a_slow_client_connection_is_kept_and_a_frozen_one_is_replaced(tmp_path):
    with (
        keyed_cluster(tmp_path) as cluster,
        Proxy(cluster.address, bytes_per_s=MB) as proxy,
        Client([proxy.address, cluster.address], key=tmp_path / "cluster.key") as client,
    ):
        assert len(client.call({"size": 5 * MB}, timeout=NEVER_S)) == 5 * MB
        assert cluster.look()["totals"]["requests"] == 1
        proxy.freeze()
        assert client.call(1, timeout=PATIENCE_S) == 1  # through the second address


def test_a_worker_and_a_client_connect_over_a_round_trip_of_600_ms_and_stay(tmp_path):
    with Worker(tmp_path) as worker, Proxy(worker.address) as to_worker:
        to_worker.latency_s = 0.3
        address = free_address()
        config = f'[[pool]]\nname = "far"\nroutes = ["echo"]\nendpoints = ["{to_worker.address}"]\n'
        (tmp_path / "far.toml").write_text(config)
        options = ("--config", str(tmp_path / "far.toml"), "--key", str(worker.key), *LONG_LIMITS)
        with LaunchedCluster(*options, bind=address) as cluster, Proxy(address) as to_cluster:
            to_cluster.latency_s = 0.3
            with Client(to_cluster.address, key=worker.key, timeout=PATIENCE_S) as client:
                wait_for_links(cluster, 1)
                assert [client.call.echo(number) for number in range(4)] == [0, 1, 2, 3]
            assert cluster.log().count("is in rotation") == 1
