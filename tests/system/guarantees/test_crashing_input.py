"""One crashing input cannot take a pool out of service, and its error says how the workers died."""

import json
import os
import signal
import socket
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.http import HttpClient
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.ports import free_port
from tests.support.processes import PROJECT
from tests.support.proxy import CHUNK_BYTES, Proxy
from tests.support.waiting import Gate, sample_until, wait_until

HANDLER = "tests.system.guarantees.crashing_input_jobs:work"
FILE = "crashing_input_jobs.py"


class RecordingProxy(Proxy):
    """Keeps the bytes of each direction of each connection in ``streams``."""

    def __init__(self, target):
        super().__init__(target)
        self.streams = []

    async def _copy(self, source, target):
        self.streams.append(stream := bytearray())
        while data := await self._loop.sock_recv(source, CHUNK_BYTES):
            stream += data
            await self._loop.sock_sendall(target, data)
        target.shutdown(socket.SHUT_WR)


@contextmanager
def pool(folder, kind, size, *options, worker_options=()):
    """Yield a cluster with its workers in rotation. A later load lasts until ``load`` is open."""
    load, proxies = Gate(folder / "load"), []
    load.open()
    options = *LONG_TIMEOUTS, *options
    with ExitStack() as stack:
        if kind == "remote":
            for number in range(size):
                (home := folder / str(number)).mkdir()
                prefix = "env", f"START_GATE={load.path}"
                worker = Worker(home, HANDLER, prefix=prefix, arguments=worker_options)
                proxies.append(
                    stack.enter_context(RecordingProxy(stack.enter_context(worker).address))
                )
            addresses = [proxy.address for proxy in proxies]
            cluster = stack.enter_context(cluster_for(folder, addresses, *options))
            wait_for_links(cluster, size)
        else:
            options += ("--concurrency", "2") if kind == "lanes" else ()
            arguments = HANDLER, "-w", str(size), *options, *worker_options
            cluster = stack.enter_context(
                LaunchedCluster(*arguments, env={"START_GATE": load.path})
            )
        stack.callback(load.open)
        cluster.wait_for_workers(size)
        client = stack.enter_context(asker(cluster.address))
        yield SimpleNamespace(cluster=cluster, client=client, load=load, proxies=proxies)


def wait_for_deaths(cluster, number):
    def deaths():
        return sum(worker.get("died") or 0 for worker in cluster.look()["workers"])

    wait_until(lambda: deaths() >= number, what=f"{number} deaths")


@pytest.mark.parametrize("kind", ["local", "lanes", "remote"])
def test_a_crashing_input_leaves_a_worker_to_the_others_during_each_load(kind, tmp_path, record):
    with pool(tmp_path, kind, 2) as site:
        bad = site.client.send({"end": "signal", "holds_next_load": True, "record": record.path})
        for deaths in 1, 2, 3:
            wait_for_deaths(site.cluster, deaths)
            assert [reply.status for reply in site.client.ask_at_once(3, {})] == [200] * 3
            assert len(record.runs()) == deaths
            site.load.open()
        reply = site.client.reply(bad)
    assert (reply.status, reply.reason) == (500, "poisoned")
    assert "the request (killed by SIGSEGV)" in reply.fields["error"]


@pytest.mark.parametrize("kind", ["local", "lanes", "remote"])
def test_after_one_kill_the_request_does_not_wait_for_the_load(kind, tmp_path, record, gate):
    with pool(tmp_path, kind, 2) as site:
        site.load.close()
        request = site.client.send({"until": gate.path, "record": record.path})
        record.wait_for_runs(1)
        os.kill(record.runs()[0]["pid"], signal.SIGKILL)
        record.wait_for_runs(2)
        gate.open()
        reply = site.client.reply(request)
    assert (reply.status, [why for _, why in reply.tried]) == (200, ["died"])


def place_of(function):
    """Return the line after the function's head, as ``trace`` names it."""
    lines = (PROJECT / "tests/system/guarantees" / FILE).read_text().splitlines()
    return f"in {function} ({FILE}:{lines.index(f'def {function}():') + 2})"


ENDS = {
    "signal": ("(killed by SIGSEGV)", f"killed by SIGSEGV {place_of('read_null')}"),
    "exit": ("(exited with code 7)", "exited with code 7"),
    "memory": ("its memory limit", f"killed at its memory limit {place_of('fill_memory')}"),
}
"""For each end: a part of the caller's error, and what ``trace`` says."""


@pytest.fixture(scope="module", params=["local", "lanes", "remote"])
def site(request, tmp_path_factory):
    """One worker, whose first death ends a request."""
    http, dashboard = HttpClient(free_port()), HttpClient(free_port())
    options = "--strikes", "1", "--http", http.host, "--dashboard", dashboard.host
    folder, limit = tmp_path_factory.mktemp("ends"), ("--memory-limit", "120MiB")
    with pool(folder, request.param, 1, *options, worker_options=limit) as site:
        site.cluster.wait_for_log(f"on http://{http.host}/")
        site.cluster.wait_for_log(dashboard.host)
        site.http, site.dashboard, site.deaths = http, dashboard, 0
        yield site


def trace_of(cluster, request, *options):
    """Return what ``trace`` prints. It prints nothing if the balancer answers late."""
    arguments = "trace", request, "--name", cluster.name, *options
    return wait_until(lambda: command_here(*arguments).stdout, what="a trace")


def exits_in_trace(cluster, request):
    [trace] = json.loads(trace_of(cluster, request, "--json"))
    return [attempt.get("exit") for attempt in trace["tries"]]


@pytest.mark.parametrize("end", ENDS)
def test_the_caller_learns_the_cause_and_only_the_trace_has_the_line(site, end):
    in_error, in_trace = ENDS[end]
    cluster = site.cluster
    site.deaths += 1
    answer = site.http.post("/", {"end": end})
    assert answer.status == 500, answer.text
    assert in_error in answer.json["error"]

    wait_for_deaths(cluster, site.deaths)
    cluster.wait_for_workers(1)  # a remote worker's next process brings the line
    request = answer.headers["x-request-id"]
    assert sample_until(lambda: exits_in_trace(cluster, request), [in_trace].__eq__) == [in_trace]
    assert f" ms: {in_trace}\n" in trace_of(cluster, request)

    def shows_death():
        workers = site.dashboard.get("/status.json").json.get("workers", ())
        return any(worker.get("died") == site.deaths for worker in workers)

    wait_until(shows_death, what="the death on the dashboard")
    # The dashboard's events and a worker's own page show the stack of a worker that was killed.
    pages = [site.dashboard.get(path).text for path in ("/status.json", "/metrics", "/readyz")]
    streams = [stream for proxy in site.proxies for stream in proxy.streams]
    assert any(b"CURVE" in stream for stream in streams) == bool(site.proxies)
    on_network = [stream.decode("latin-1") for stream in streams]
    for text in answer.text, str(answer.headers), *pages, *on_network:
        assert not [word for word in (FILE, "read_null", "fill_memory") if word in text]


def test_the_caller_learns_the_cause_from_workers_that_are_not_replaced(tmp_path):
    with pool(tmp_path, "local", 4, "--no-restart", "--strikes", "9") as site:
        reply = site.client.reply(site.client.send({"end": "signal"}))
    assert (reply.status, len(reply.tried)) == (503, 4)
    assert reply.fields["error"].count("had the request") == 1
    assert "they had the request (killed by SIGSEGV)" in reply.fields["error"]
