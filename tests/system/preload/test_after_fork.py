"""What forked workers must not share."""

import re
import socket
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.preload.running import check, preloaded, write_handler

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")

TOP = """
    import mmap, multiprocessing, random
    import numpy, threadpoolctl
    random.seed(1), numpy.random.seed(1)
    numpy.ones((300, 300)) @ numpy.ones((300, 300))
    def threads():
        return [one["num_threads"] for one in threadpoolctl.threadpool_info()]
    THREADS_AT_IMPORT = threads()
    source = open(__file__, "rb", buffering=0)
    source.read(1)
    lock = multiprocessing.get_context("fork").Lock()
    memory = mmap.mmap(-1, 1)
    log = open("log", "a")
    folders = os.open(".", os.O_RDONLY), os.open(".", os.O_PATH)
    os.environ.setdefault("TOKENIZERS_PARALLELISM", "true")
    os.environ["NUMEXPR_NUM_THREADS"] = "1"
"""
SETUP = "self.first = random.random(), numpy.random.rand(), source.read(6), lock.acquire(False)"
SETUP += "; memory[0] = int(os.environ['WORKER_NUMBER'])"


def test_each_worker_has_its_own_generators_offsets_locks_and_threads(tmp_path):
    with preloaded(tmp_path, top=TOP, setup=SETUP, env={"OMP_NUM_THREADS": "2"}) as cluster:
        assert cluster.evaluate("LOADED_IN") == cluster.template_pid()
        one, other = cluster.in_every_worker("self.first").values()
        assert one[0] != other[0]
        assert one[1] != other[1]
        assert list(one[2:]) == list(other[2:]) == [b"import", True]
        assert cluster.evaluate("THREADS_AT_IMPORT + threads()") == [1, 2]
        assert sorted(cluster.in_every_worker("memory[0]").values()) == [1, 2]
        names = (
            "OMP_NUM_THREADS",
            "MKL_NUM_THREADS",
            "TOKENIZERS_PARALLELISM",
            "NUMEXPR_NUM_THREADS",
        )
        assert cluster.evaluate(f"[*map(os.environ.get, {names})]") == ["2", None, "true", "1"]


def test_max_rss_counts_only_what_a_worker_adds(tmp_path):
    top = "WEIGHTS, kept = b'x' * 200_000_000, []"
    with preloaded(tmp_path, "--max-rss", "100MiB", top=top) as cluster:
        pids = cluster.in_every_worker("b'y' in WEIGHTS").keys()  # reads every page
        wait_until(lambda: (cluster.worker("Jobs-1")["shared_memory_bytes"] or 0) > 200_000_000)
        assert cluster.in_every_worker("0").keys() == pids
        cluster.evaluate("kept.append(b'y' * 120_000_000)")
        wait_until(lambda: cluster.in_every_worker("0") and "above max_rss" in cluster.log())
        [mebibytes] = re.findall(r"([0-9.]+) MiB of [a-z ]*memory are above", cluster.log())
        assert 100 < float(mebibytes) < 200


def test_workers_log_through_the_syslog_socket_of_the_template(tmp_path):
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        server.settimeout(PATIENCE_S)
        top = f"""
            import logging.handlers
            logging.root.addHandler(logging.handlers.SysLogHandler({server.getsockname()}))"""
        with preloaded(tmp_path, top=top, setup="logging.error('oak')") as cluster:
            assert cluster.evaluate("LOADED_IN") == cluster.template_pid()
            assert [server.recv(99), server.recv(99)] == [b"<11>oak\0"] * 2


class TellsThePort(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.send_response(200)
        self.send_header("Port", str(self.client_address[1]))
        self.send_header("Content-Length", "0")
        self.end_headers()


@pytest.fixture
def url(monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with ThreadingHTTPServer(("127.0.0.1", 0), TellsThePort) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.parametrize("client", ["urllib3.PoolManager", "httpx.Client"])
def test_each_worker_replaces_the_idle_connection_of_a_pool(tmp_path, url, client):
    top = f"""
        import {client.partition(".")[0]}
        client = {client}()
        def port():
            return client.request("GET", {url!r}).headers["Port"]
        FIRST = port()"""
    with preloaded(tmp_path, top=top) as cluster:
        line = cluster.wait_for_log("template has loaded")
        assert "do not inherit 1 idle HTTP connection" in line
        ports = {cluster.evaluate("FIRST"), *cluster.in_every_worker("port()").values()}
        assert len(ports) == 3


@pytest.mark.parametrize(
    "unread",
    [
        "urllib3.request('GET', url, preload_content=False)",
        "(client := httpx.Client()).send(client.build_request('GET', url), stream=True)",
    ],
)
def test_a_connection_that_is_in_use_rules_out_the_template(tmp_path, url, unread):
    write_handler(tmp_path, f"import httpx, urllib3; url = {url!r}; response = {unread}")
    assert "cannot be preloaded: your code holds a socket" in check(
        tmp_path, "model:Jobs", "--preload"
    )


def test_a_function_that_was_watched_during_the_import_works_in_the_workers(tmp_path):
    with preloaded(tmp_path, top="import pickle; from os import getpid") as cluster:
        assert cluster.evaluate("LOADED_IN") == cluster.template_pid()
        found = cluster.in_every_worker("getpid(), pickle.loads(pickle.dumps(getpid))()")
        assert all(list(pids) == [pid, pid] for pid, pids in found.items())
