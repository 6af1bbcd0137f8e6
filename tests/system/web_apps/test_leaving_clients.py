"""An ASGI application learns that its client has left, also before its response."""

import os
import signal
from pathlib import Path

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import wait_until
from tests.support.web.gateway import pid_of
from tests.support.web.servers import cluster
from tests.system.web_apps.remote_app import with_remote_worker

APPS = "tests.system.web_apps.waiting_apps"
APP = f"{APPS}:app"


@pytest.mark.parametrize("link", ["local", "key"])
def test_the_application_gets_a_disconnect_and_its_worker_stays(link, tmp_path):
    file = tmp_path / "steps"
    local = cluster(APP, *LONG_TIMEOUTS, workers=1)
    with with_remote_worker(tmp_path, APP) if link == "key" else local as server:
        pid = server.get("/").text
        with server.connect() as client:
            client.sendall(f"POST /listens?{file} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            wait_until(file.exists)
        assert server.get("/").text == pid
        assert file.read_text().split() == ["begun", "http.disconnect"]


@pytest.mark.parametrize(("method", "status", "runs"), [("GET", 200, 2), ("POST", 503, 1)])
def test_a_worker_that_dies_after_asking_fails_over_like_any_other(method, status, runs, tmp_path):
    with cluster(APP, *LONG_TIMEOUTS) as server:
        assert server.request(method, f"/dies?{tmp_path}/runs").status == status
    assert len(Path(tmp_path, "runs").read_text().split()) == runs


@pytest.mark.short_limit
def test_a_remote_worker_that_hangs_after_a_part_is_replaced_without_its_balancer(tmp_path):
    options = "--deadline", "4s", "--try-timeout", "2s"
    with with_remote_worker(tmp_path, f"{APPS}:hangs_after_a_part", options) as server:
        with server.connect() as client:
            client.sendall(b"GET /hangs HTTP/1.1\r\nHost: a\r\n\r\n")
            assert client.recv(100).startswith(b"HTTP/1.1 200")
            os.kill(pid_of(server.cluster, "balancer.router"), signal.SIGKILL)
        wait_until(lambda: server.get("/").status == 200)
