"""``dns://`` endpoints, on a host without a route out that has a hosts file of its own."""

import os
import signal
import socket
import sys
from pathlib import Path

import pytest

from balancer.protocol.net.keys.key_file import create_key_file
from tests.support.clients import asker
from tests.support.cluster import LaunchedCluster
from tests.support.machines.network import Network, why_unavailable
from tests.support.processes import process_tree
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.engines.endpoint_steps import (
    EMPTY_POOL,
    own_resolver,
    set_endpoints,
    slots,
)


@pytest.fixture
def host():
    if reason := why_unavailable():
        pytest.skip(reason)
    with Network() as network:
        yield network.add_host()


def cluster_on(host, folder, endpoints, *options):
    (folder / "cluster.toml").write_text(EMPTY_POOL.replace("[]", str(endpoints)))
    create_key_file(folder / "key")
    prefix = [*host.prefix, *own_resolver(folder)]
    bind = f"ipc://{folder}/s"
    return LaunchedCluster(
        "--config", "cluster.toml", *options, cwd=folder, prefix=prefix, bind=bind
    )


def test_a_pool_follows_its_name_and_outlasts_a_failed_look_up(host, tmp_path):
    a, b, c = (f"tcp://127.0.0.{number}:6001" for number in (2, 3, 4))
    with cluster_on(host, tmp_path, ["dns://jobs.test:6001"], "--key", "key") as cluster:
        worker = ["tests.support.handlers.jobs:work", "--bind", b, "--key", tmp_path / "key"]
        host.start([sys.executable, "-m", "balancer.worker", *worker])
        (tmp_path / "hosts").write_text("127.0.0.2 jobs.test\n127.0.0.3 jobs.test\n::1 jobs.test\n")
        wait_until(lambda: slots(cluster) == {"jobs-1": a, "jobs-2": b})
        (tmp_path / "hosts").write_text("127.0.0.4 jobs.test\n127.0.0.3 jobs.test\n")
        wait_until(lambda: slots(cluster) == {"jobs-2": b, "jobs-3": c})
        (tmp_path / "hosts").write_text("")
        cluster.wait_for_log("the cluster keeps the 2 addresses")
        cluster.wait_for_workers(1)
        with asker(cluster.address) as client:
            assert client.ask({}).worker == "jobs-2"


def test_addresses_outlast_other_answers_and_a_new_process_for_look_ups(host, tmp_path):
    with cluster_on(host, tmp_path, ["dns://jobs.test:6001"], "--key", "key") as cluster:
        (tmp_path / "hosts").write_text("127.0.0.2 jobs.test\n")
        cluster.wait_for_log("has 1 address")
        (tmp_path / "hosts").write_text("127.0.0.3 jobs.test\n")
        cluster.wait_for_log("has 2 addresses")
        for pid in process_tree(cluster.launcher.pid):
            if b"dns_lookups" in Path(f"/proc/{pid}/cmdline").read_bytes():
                os.kill(pid, signal.SIGKILL)
        (tmp_path / "hosts").write_text("127.0.0.4 jobs.test\n")
        cluster.wait_for_log("has 3 addresses")


def test_a_silent_resolver_delays_neither_commands_nor_other_names(host, tmp_path):
    with host.entered():
        resolver = socket.socket(type=socket.SOCK_DGRAM)
    with resolver, cluster_on(host, tmp_path, [], "--key", "key") as cluster:
        resolver.bind(("127.0.0.1", 53))
        resolver.settimeout(PATIENCE_S)
        (tmp_path / "hosts").write_text("127.0.0.2 jobs.test\n")
        set_endpoints(cluster, "dns://silent.test:6001")
        assert b"silent" in resolver.recv(512)
        set_endpoints(cluster, "dns://silent.test:6001", "dns://jobs.test:6001")
        wait_until(lambda: slots(cluster) == {"jobs-1": "tcp://127.0.0.2:6001"})


def test_without_a_key_no_list_leads_beyond_loopback(host, tmp_path):
    with cluster_on(host, tmp_path, []) as cluster:
        for address in (f"tcp://{host.address}:6001", "dns://jobs.test:6001"):
            assert "key > cluster.key" in set_endpoints(cluster, address).stderr
        (tmp_path / "hosts").write_text(f"{host.address} localhost\n")
        set_endpoints(cluster, "dns://localhost:6001")
        cluster.wait_for_log("key > cluster.key")
        assert slots(cluster) == {}
