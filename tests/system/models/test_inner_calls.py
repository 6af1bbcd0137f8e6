"""A handler calls another task of its own cluster."""

import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer import Client, Cluster
from balancer.protocol.net.keys.key_file import create_key_file
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, wait_until_all
from tests.support.ports import free_port
from tests.support.waiting import wait_until

HANDLERS = "tests.system.models.handlers"


def test_a_handler_finds_the_address_and_the_key_that_flags_have_set(tmp_path):
    key, port = str(tmp_path / "cluster.key"), free_port()
    create_key_file(key)
    arguments = (f"{HANDLERS}:outer", f"{HANDLERS}:length", "-w", "1", "--key", key)
    with (
        LaunchedCluster(
            *arguments, bind=f"tcp://127.0.0.1:{port}", env={"CLUSTER_BIND": "ipc://@none"}
        ),
        Client(f"tcp://127.0.0.1:{port}", key=key) as client,
    ):
        assert client.call.outer({}) == 4


def test_a_handler_finds_a_cluster_that_a_program_has_started():
    with Cluster([f"{HANDLERS}:outer", f"{HANDLERS}:length"], workers=1) as cluster:
        assert cluster.call.outer({}) == 4


@pytest.mark.parametrize(
    ("name", "options"),
    [("outer", ()), ("async_outer", ("--concurrency", "2")), ("streaming_outer", ())],
)
def test_a_stop_lets_an_accepted_request_make_its_inner_call(name, options, gate, record):
    arguments = (f"{HANDLERS}:{name}", f"{HANDLERS}:length", "-w", "1", *LONG_TIMEOUTS, *options)
    with (
        LaunchedCluster(*arguments) as cluster,
        Client(cluster.address) as client,
        asker(cluster.address) as stranger,
        ThreadPoolExecutor() as threads,
    ):
        request = {"until": gate.path, "record": record.path}
        chunks = threads.submit(list, client.stream(request, route=name))
        record.wait_for_runs(1)
        cluster.launcher.send_signal(signal.SIGTERM)
        wait_until(lambda: stranger.ask("new", route="length").reason == "draining")
        gate.open()
        assert chunks.result()[-1] == 4
        assert cluster.launcher.wait() == 0


def test_a_stopping_cluster_refuses_the_handlers_of_another(gate):
    with (
        LaunchedCluster(WORK, "-w", "2", *LONG_TIMEOUTS) as stopping,
        asker(stopping.address) as client,
        Cluster(f"{HANDLERS}:foreign", workers=1) as other,
    ):
        client.send({"until": gate.path})
        stopping.wait_for_holder()
        stopping.launcher.send_signal(signal.SIGTERM)
        wait_until(lambda: client.ask({}).reason == "draining")
        wait_until(lambda: other.call({"address": stopping.address}) == "draining")
        gate.open()


@pytest.mark.short_limit
@pytest.mark.parametrize(
    "options",
    [("-w", "2"), ("-w", "1", "--concurrency", "2")],
    ids=["killed", "lanes"],
)
def test_the_log_names_a_pool_that_waits_for_itself_and_advises_no_longer_limit(options, gate):
    with (
        LaunchedCluster(f"{HANDLERS}:OnePool", "--try-timeout", "4s", *options) as cluster,
        asker(cluster.address) as client,
    ):
        cluster.wait_for_workers(int(options[1]))
        for _ in range(2):
            client.send({"until": gate.path}, route="outer")
        wait_until_all(cluster, "busy")
        gate.open()
        assert "a pool of its own" in cluster.wait_for_log("have called that same pool")
        cluster.wait_for_log("it has waited for a call to its own pool")
        assert "if requests need this long" not in cluster.log()


def test_a_pool_with_a_worker_that_is_only_busy_is_not_said_to_wait_for_itself(gate):
    with (
        LaunchedCluster(f"{HANDLERS}:OnePool", "-w", "2") as cluster,
        asker(cluster.address) as client,
    ):
        cluster.wait_for_workers(2)
        client.send({"until": gate.path}, route="work", try_timeout_ms=60_000)
        cluster.wait_for_holder()
        client.send({}, route="outer", try_timeout_ms=3_000)
        cluster.wait_for_log("if requests need this long")
        assert "have called that same pool" not in cluster.log()
