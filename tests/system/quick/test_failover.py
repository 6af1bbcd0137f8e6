"""Each way into a cluster: the worker is killed while it holds a request, and another answers."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer import Client, Executor
from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET, Worker, wait_for_links
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.support.web.gateway import gateway
from tests.system.quick.jobs import work

WORK = "tests.system.quick.jobs:work"


@pytest.fixture
def pid_file(tmp_path):
    return tmp_path / "pid"


def kill_worker(pid_file):
    """Kill the process that holds the request, and return its pid."""
    wait_until(pid_file.exists, what="a worker has the request")
    pid = int(pid_file.read_text())
    os.kill(pid, signal.SIGKILL)
    return pid


def test_a_zeromq_request_fails_over_when_its_worker_is_killed(pid_file):
    with (
        LaunchedCluster(WORK, "-w", "2", *LONG_TIMEOUTS) as cluster,
        plain_client(cluster.address) as client,
    ):
        client.send(str(pid_file))
        killed = kill_worker(pid_file)
        reply = client.receive()
        cluster.wait_for_log("back after")
    assert reply["status"] == 200
    assert reply["body"] != killed
    assert [attempt["why"] for attempt in reply["tried"]] == ["died"]


def test_a_zeromq_request_gets_a_503_when_no_worker_is_left(pid_file):
    with (
        LaunchedCluster(WORK, "-w", "1", "--no-restart", *LONG_TIMEOUTS) as cluster,
        plain_client(cluster.address) as client,
    ):
        client.send(str(pid_file))
        kill_worker(pid_file)
        reply = client.receive()
    assert (reply["status"], reply["reason"]) == (503, "exhausted")
    assert [attempt["why"] for attempt in reply["tried"]] == ["died"]


@pytest.mark.needs("httptools")
def test_an_http_request_fails_over_when_its_worker_is_killed(pid_file):
    with ThreadPoolExecutor() as threads, gateway(WORK, "-w", "2", *LONG_TIMEOUTS) as http:
        posted = threads.submit(http.post, "/work", str(pid_file))
        killed = kill_worker(pid_file)
        answer = posted.result()
    assert answer.status == 200
    assert answer.json != killed
    assert answer.headers["x-tried"].endswith(" died")


def test_a_request_with_a_key_fails_over_when_its_remote_worker_is_killed(
    pid_file, tmp_path_factory
):
    with (
        Worker(folder := tmp_path_factory.mktemp("first"), WORK) as first,
        Worker(tmp_path_factory.mktemp("second"), WORK) as second,
    ):
        key, config = write_keys(folder / "cluster.key", SECRET), folder / "cluster.toml"
        endpoints = [first.address, second.address]
        config.write_text(f'[[pool]]\nname = "remote"\nprobe = true\nendpoints = {endpoints}\n')
        with (
            LaunchedCluster("--config", str(config), "--key", key, *LONG_TIMEOUTS) as cluster,
            ThreadPoolExecutor() as threads,
            Client(cluster.address, key=key, timeout=PATIENCE_S) as client,
        ):
            wait_for_links(cluster, 2)
            sent = threads.submit(client.send, str(pid_file))
            killed = kill_worker(pid_file)
            reply = sent.result()
    assert reply.status == 200
    assert reply.body != killed
    assert [attempt.why for attempt in reply.tried] == ["died"]


def test_an_executor_call_is_retried_when_its_worker_is_killed(pid_file):
    with Executor(1, retries=1, timeout=NEVER_S) as executor:
        future = executor.submit(work, str(pid_file))
        killed = kill_worker(pid_file)
        assert future.result(PATIENCE_S) != killed
