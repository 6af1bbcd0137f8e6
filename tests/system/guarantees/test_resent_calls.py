"""A call that its client sends again does not run beside its first run."""

import asyncio
import json
import os
import signal
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from balancer import AsyncClient, Client
from balancer.protocol.control.runtime_directory import path_of
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.clusters.steps import balancer_pid
from tests.support.machines.remote_worker import SECRET, Worker, cluster_for
from tests.support.ports import free_address
from tests.support.proxy import Proxy
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = "tests.system.guarantees.resent_jobs:Jobs"
ONE_RUN = ["a begins", "a ends"]
TIMEOUT_S = 2 * PATIENCE_S
LANES = ("--concurrency", "3")


@pytest.fixture
def threads(tmp_path):
    with ThreadPoolExecutor() as threads:
        yield threads
        (tmp_path / "gate").touch()


def runs(folder):
    path = folder / "runs"
    return path.read_text().splitlines() if path.exists() else []


def kill_balancer(cluster):
    pid = balancer_pid(cluster)
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: balancer_pid(cluster) != pid, what="the next balancer")


def wait_for_requests(cluster, number):
    wait_until(lambda: cluster.look().get("totals", {}).get("requests") == number)


def call_quick(cluster):
    with Client(cluster.address, timeout=PATIENCE_S) as client:
        return client.function("quick")()


def let_the_run_end(cluster, folder):
    """Open the gate, after a second run has had a free worker and time to begin."""
    try:
        assert runs(folder) == ONE_RUN[:1]
        assert call_quick(cluster) == "quick"
        time.sleep(1)  # two pulses of a worker with lanes
    finally:
        (folder / "gate").touch()


def call(address, folder):
    with Client(address, timeout=TIMEOUT_S) as client:
        return client.function("job")(folder, "a")


def call_async(address, folder):
    async def main():
        async with AsyncClient(address, timeout=TIMEOUT_S) as client:
            return await client.function("job")(folder, "a")

    return asyncio.run(main())


def call_in_map(address, folder):
    with Client(address, timeout=TIMEOUT_S) as client:
        [result] = client.function("job").map([folder], ["a"])
    return result


def call_stream(address, folder):
    with Client(address, timeout=TIMEOUT_S) as client:
        result, last = client.function("rows").stream(folder, "a")
    assert last == "last"
    return result


@pytest.mark.parametrize(
    ("caller", "options"),
    [(call, ()), (call_async, LANES), (call_in_map, ()), (call_stream, ()), (call_stream, LANES)],
)
def test_after_a_cut_the_call_gets_the_result_of_its_first_run(tmp_path, threads, caller, options):
    with (
        LaunchedCluster(JOBS, "-w", "2", *LONG_TIMEOUTS, *options) as cluster,
        Proxy(cluster.address) as proxy,
    ):
        result = threads.submit(caller, proxy.address, str(tmp_path))
        wait_until(lambda: runs(tmp_path))
        for requests in (2, 3):
            proxy.reset()
            wait_for_requests(cluster, requests)
        (tmp_path / "gate").touch()
        assert result.result(PATIENCE_S) == "a"
    assert runs(tmp_path) == ONE_RUN


@pytest.mark.parametrize(("caller", "options"), [(call, ()), (call, LANES), (call_stream, ())])
def test_after_two_killed_balancers_the_call_waits_for_its_first_run(
    tmp_path, threads, caller, options
):
    with LaunchedCluster(JOBS, "-w", "2", *LONG_TIMEOUTS, *options) as cluster:
        result = threads.submit(caller, cluster.address, str(tmp_path))
        wait_until(lambda: runs(tmp_path))
        records = [*path_of(cluster.name).glob("*.runs")]
        for _ in range(2):
            kill_balancer(cluster)
            wait_for_requests(cluster, 1)
        let_the_run_end(cluster, tmp_path)
        assert result.result(PATIENCE_S) == "a"
        assert records
        assert not any(record.exists() for record in records)
    assert runs(tmp_path) == ONE_RUN * 2


@pytest.mark.needs("httptools")
def test_the_gateway_waits_for_the_first_run(tmp_path, threads):
    host = free_address().removeprefix("tcp://")
    body = json.dumps({"folder": str(tmp_path), "name": "a"}).encode()
    request = urllib.request.Request(
        f"http://{host}/job", body, {"Content-Type": "application/json"}
    )
    with LaunchedCluster(JOBS, "-w", "2", "--http", host, *LONG_TIMEOUTS) as cluster:
        response = threads.submit(urllib.request.urlopen, request)
        wait_until(lambda: runs(tmp_path))
        kill_balancer(cluster)
        wait_for_requests(cluster, 1)
        let_the_run_end(cluster, tmp_path)
        with response.result(PATIENCE_S) as result:
            assert json.load(result) == "a"
    assert runs(tmp_path) == ONE_RUN * 2


def test_the_call_waits_for_a_process_that_is_being_replaced(tmp_path, threads):
    with LaunchedCluster(JOBS, "-w", "1", "--stop-grace", "5m", *LONG_TIMEOUTS) as cluster:
        result = threads.submit(call, cluster.address, str(tmp_path))
        wait_until(lambda: runs(tmp_path))
        assert command_here("restart", "--name", cluster.name).returncode == 0
        assert call_quick(cluster) == "quick"  # only the replacement can answer
        kill_balancer(cluster)
        wait_for_requests(cluster, 1)
        let_the_run_end(cluster, tmp_path)
        assert result.result(PATIENCE_S) == "a"
    assert runs(tmp_path) == ONE_RUN * 2


@pytest.mark.parametrize(("secrets", "options"), [((SECRET,), ()), ((SECRET,), LANES), ((), ())])
def test_the_call_waits_for_a_remote_worker(tmp_path, threads, secrets, options):
    with ExitStack() as stack:
        addresses = []
        for name in "12":
            (tmp_path / name).mkdir()
            worker = Worker(tmp_path / name, JOBS, secrets, arguments=options)
            addresses.append(stack.enter_context(worker).address)
        stack.callback((tmp_path / "gate").touch)
        cluster = stack.enter_context(
            cluster_for(tmp_path, addresses, "--revive-grace=5m", *LONG_TIMEOUTS, secrets=secrets)
        )
        cluster.wait_for_log("ready on")
        cluster.wait_for_workers(2)
        result = threads.submit(call, cluster.address, str(tmp_path))
        wait_until(lambda: runs(tmp_path))
        kill_balancer(cluster)
        wait_for_requests(cluster, 1)
        let_the_run_end(cluster, tmp_path)
        assert result.result(PATIENCE_S) == "a"
    assert runs(tmp_path) == ONE_RUN * 2
