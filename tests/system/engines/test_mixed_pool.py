"""A pool with a handler and endpoints, and what the log says about endpoints."""

import json
import os
import signal
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from balancer import Client
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET
from tests.support.ports import free_address, free_port, two_free_ports
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.engines.endpoint_steps import is_listening, set_endpoints, slots

JOBS = """
import os, time

class Jobs:
    def hold(self, path):
        while not os.path.exists(path):
            time.sleep(0.01)
        return os.getpid()

    def invert(self, number):
        return 1 / number

def app(environ, start_response):
    while environ["PATH_INFO"] == "/hold" and not os.path.exists("go"):
        time.sleep(0.01)
    start_response("200 OK", [])
    return [b"%d" % len(environ["wsgi.input"].read())]
"""
LOCAL = '[[pool]]\nname = "jobs"\nhandler = "jobs:Jobs"\n'


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("mixed")
    (folder / "jobs.py").write_text(JOBS)
    return folder


@pytest.fixture(scope="module")
def ports(folder):
    """The range of ports of two workers."""
    first = two_free_ports()
    addresses = [f"tcp://127.0.0.1:{port}" for port in (first, first + 1)]
    with ExitStack() as stack:
        for address in addresses:
            command = [sys.executable, "-m", "balancer.worker", "jobs:Jobs", "--bind", address]
            stack.enter_context(running(command, cwd=folder))
        wait_until(lambda: all(map(is_listening, addresses)))
        yield f"{first}-{first + 1}"


def start(folder, text, *options):
    (folder / "cluster.toml").write_text(text)
    return LaunchedCluster("--config", "cluster.toml", *LONG_TIMEOUTS, *options, cwd=folder)


def busy(cluster):
    return {one["name"] for one in cluster.look()["workers"] if one["state"] == "busy"}


def figures(cluster):
    return next(one for one in cluster.look()["pools"] if one["name"] == "jobs")


def fetch(url, body=None):
    request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=PATIENCE_S) as response:
        return json.load(response)


def test_endpoints_share_the_pool_and_outlast_scale_reload_and_a_new_balancer(
    folder, ports, tmp_path
):
    http, go = f"127.0.0.1:{free_port()}", tmp_path / "go"
    with start(folder, LOCAL + "workers = 1", "--http", http) as cluster:
        paths = wait_until(lambda: fetch(f"http://{http}/openapi.json")["paths"])
        done = set_endpoints(cluster, f"dns://localhost:{ports}")
        assert done.stdout == "pool jobs: 2 added, 0 removed, 0 kept\n"
        cluster.wait_for_workers(3)
        assert fetch(f"http://{http}/openapi.json")["paths"] == paths
        done = command_here("scale", "jobs", "2", "--name", cluster.name)
        assert done.stdout == "pool jobs goes from 1 to 2 workers\n"
        cluster.wait_for_workers(4)
        assert figures(cluster)["workers_max"] == 2
        cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: slots(cluster).keys() == {"jobs-1", "jobs-r1", "jobs-r2"})
        os.kill(cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
        cluster.wait_for_log("back (pid")
        cluster.wait_for_workers(3)
        with ThreadPoolExecutor() as threads:
            body = json.dumps(str(go)).encode()
            calls = [threads.submit(fetch, f"http://{http}/hold", body) for _ in range(3)]
            wait_until(lambda: busy(cluster) == {"jobs-1", "jobs-r1", "jobs-r2"})
            set_endpoints(cluster)
            go.touch()
            assert len({call.result() for call in calls}) == 3
        assert slots(cluster).keys() == {"jobs-1"}


def test_a_range_counts_only_local_workers_and_a_remote_error_is_logged(folder, ports, tmp_path):
    endpoints = [f"tcp://127.0.0.1:{ports}", free_address()]  # the last one stays down
    text = f'{LOCAL}workers = "1..2"\nendpoints = {endpoints}'
    with start(folder, text, "--scale-down-after", "200ms") as cluster:
        cluster.wait_for_workers(3)
        with asker(cluster.address) as client:
            held = [client.send(str(tmp_path / "go"), route="hold") for _ in range(4)]
            wait_until(lambda: busy(cluster) == {"jobs-1", "jobs-2", "jobs-r1", "jobs-r2"})
            (tmp_path / "go").touch()
            assert {client.reply(one).status for one in held} == {200}
            wait_until(lambda: len(slots(cluster)) == 4)
            cluster.wait_for_log("1 stopped after")
            assert {"jobs-r1", "jobs-r2"} < slots(cluster).keys()
            assert figures(cluster)["stopped_idle"] == 1
            wait_until(
                lambda: any("-r" in one.worker for one in client.ask_at_once(9, 0, route="invert"))
            )
        assert "ZeroDivisionError" in cluster.wait_for_log("500 handler_error by jobs-r")


def test_the_log_advises_once_if_a_later_pool_of_endpoints_stays_idle(folder, ports, tmp_path):
    far = f'[[pool]]\nname = "far"\nroutes = ["hold"]\nendpoints = ["tcp://127.0.0.1:{ports}"]'
    with start(folder, f"{LOCAL}workers = 1\n{far}") as cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(3)
        for _ in range(2):
            client.send(str(tmp_path / "go"), route="hold")
        advice = cluster.wait_for_log("pool 'far' is idle")
        assert "endpoints" in advice
        assert 'overflow = "far"' in advice
        assert client.ask(1, route="invert", timeout_ms=2200).status == 504
        (tmp_path / "go").touch()
        assert cluster.log().count("is idle") == 1


@pytest.mark.parametrize("has_key", [False, True])
def test_a_cluster_is_refused_as_an_endpoint(tmp_path, has_key):
    key = ("--key", write_keys(tmp_path / "key", SECRET)) if has_key else ()
    empty = '[[pool]]\nname = "jobs"\nendpoints = []'
    with start(tmp_path, empty, *key) as far, start(tmp_path, empty, *key) as cluster:
        set_endpoints(cluster, far.address)
        cluster.wait_for_log("cannot be used: it is a cluster, not a worker")
        assert "in rotation" not in cluster.log()
        with Client(far.address, key=key[1] if key else None, timeout=0.3) as client:
            assert client.send(1).status == 504


def test_an_upload_that_waits_when_the_first_endpoint_joins_stays_on_its_machine(folder):
    http, address = f"127.0.0.1:{free_port()}", free_address()
    command = [sys.executable, "-m", "balancer.worker", "--app", "jobs:app", "--bind", address]
    options = "--app", "jobs:app", "-w", "1", "--http", http, *LONG_TIMEOUTS
    # As on another machine, this worker does not find the gateway's socket.
    hide = "import balancer.worker.app.request_body as b, runpy; b.FILES_SOCKET = 'none'; "
    command[1:3] = ["-c", hide + "runpy.run_module('balancer.worker', run_name='__main__')"]
    with (
        running(command, cwd=folder),
        ThreadPoolExecutor() as threads,
        LaunchedCluster(*options, cwd=folder) as cluster,
    ):
        threads.submit(fetch, f"http://{http}/hold")
        cluster.wait_for_holder()
        early = threads.submit(fetch, f"http://{http}/", bytes(2_000_000))
        wait_until(lambda: cluster.look()["queue"]["length"])
        set_endpoints(cluster, address, pool="app")
        wait_until(lambda: cluster.worker("app-r1")["empty"])
        assert fetch(f"http://{http}/", bytes(3_000_000)) == 3_000_000
        (folder / "go").touch()
        assert early.result() == 2_000_000
