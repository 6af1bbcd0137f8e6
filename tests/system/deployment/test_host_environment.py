"""A cluster in an operator's environment: its sockets, limits, probes and addresses."""

import resource
from pathlib import Path

import pytest

import balancer
from balancer.protocol.control.runtime_directory import (
    NameTaken,
    RuntimeDirectory,
    control_path,
    path_of,
)
from balancer.system.process.descriptor_limit import DESCRIPTORS_MAX
from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.clusters.steps import WORK
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import process_tree
from tests.support.waiting import PATIENCE_S, wait_until

ECHO = ("workers.demo:echo", "-w", "1")


def test_commands_find_a_cluster_with_its_own_runtime_dir(folder):
    with LaunchedCluster(*ECHO, "--runtime-dir", f"{folder}/new") as cluster:
        assert cluster.worker("echo-1")["endpoint"].startswith(f"ipc://{folder}/new/")
        assert control_path(cluster.name).resolve().is_relative_to(folder)
        for other in (None, folder):
            with pytest.raises(NameTaken):
                RuntimeDirectory(cluster.name, other)
        assert command_here("stop", "--name", cluster.name).returncode == 0
        assert cluster.launcher.wait(PATIENCE_S) == 0
    assert not path_of(cluster.name).exists()
    assert list(Path(folder).rglob(cluster.name)) == []


def test_a_cluster_of_a_program_takes_a_runtime_dir(folder):
    with balancer.Cluster("workers.demo:echo", workers=1, runtime_dir=Path(folder)) as cluster:
        assert cluster.address.startswith(f"ipc://{folder}/")
        assert cluster.send("hi").body == "hi"


def test_the_probe_fails_without_a_worker_and_during_the_stop(gate):
    with (
        LaunchedCluster(WORK, "-w", "1", *LONG_TIMEOUTS) as cluster,
        plain_client(cluster.address) as client,
    ):

        def exit_code(*words):
            return command_here(*words, "--name", cluster.name).returncode

        exit_code("drain", "work-1")
        wait_until(lambda: cluster.worker("work-1")["state"] == "drained")
        assert (exit_code("status"), exit_code("status", "--check")) == (0, 1)
        exit_code("ready", "work-1")
        wait_until(lambda: exit_code("status", "--check") == 0)
        client.send({"until": gate.path})
        cluster.wait_for_holder()
        cluster.launcher.terminate()
        wait_until(lambda: cluster.look()["cluster"]["draining"])
        assert exit_code("status", "--check") == 1
        gate.open()


@pytest.fixture(scope="module")
def with_web_servers():
    """A cluster that starts with a low soft limit, and the ports of its dashboard and gateway."""
    page, gateway = free_port(), free_port()
    web = ("--dashboard", f"127.0.0.1:{page}", "--http", f"127.0.0.1:{gateway}")
    low = ("sh", "-c", 'ulimit -Sn 64 && exec "$@"', "sh")
    with LaunchedCluster(*ECHO, *web, "--allowed-hosts", "a.example", prefix=low) as cluster:
        yield cluster, page, gateway


def test_every_process_has_a_raised_descriptor_limit(with_web_servers):
    cluster, _, _ = with_web_servers
    pids = process_tree(cluster.launcher.pid)
    assert len(pids) >= 5
    for soft, hard in (resource.prlimit(pid, resource.RLIMIT_NOFILE) for pid in pids):
        assert soft == min(hard, DESCRIPTORS_MAX)


@pytest.mark.parametrize(
    ("host", "status"), [("", 200), ("a.example", 200), ("a.example:8443", 200), ("b.example", 421)]
)
def test_both_web_servers_take_their_address_and_the_allowed_hosts(with_web_servers, host, status):
    """``host`` is only the value of the Host header; without one it is the server's address."""
    _, page, gateway = with_web_servers
    assert HttpClient(page, host).get("/").status == status
    assert HttpClient(gateway, host).post("/", 1, Content_Type="application/json").status == status


def test_a_low_hard_limit_is_named_with_its_fix():
    with LaunchedCluster(*ECHO, prefix=("sh", "-c", 'ulimit -n 70 && exec "$@"', "sh")) as cluster:
        assert "LimitNOFILE" in cluster.wait_for_log("the hard limit is 70")
