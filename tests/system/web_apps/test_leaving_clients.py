"""An ASGI application learns that its client has left, also before its response."""

import asyncio
import os
import signal
import time
from contextlib import suppress
from pathlib import Path

import pytest

from balancer.worker.app.exchange import SILENCE_S
from balancer.worker.sockets import keyed_inbox
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.handlers.bare_apps import note
from tests.support.waiting import NEVER_S, wait_until
from tests.support.web.gateway import pid_of
from tests.support.web.servers import cluster
from tests.system.web_apps.remote_app import with_remote_worker

APP = f"{__name__}:app"


async def app(scope, receive, send):
    assert scope["type"] == "http"
    file = scope["query_string"].decode()
    await receive()
    if scope["path"] == "/listens":
        note(file, "begun")
        note(file, (await receive())["type"])
    elif scope["path"] == "/dies" and note(file, "run") == 1:
        await die_with_an_unread_answer(receive)
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"%d" % os.getpid()})


async def die_with_an_unread_answer(receive):
    from balancer.worker.app.one_at_a_time import Lane

    Lane.receive_continuation = lambda *_: None
    with suppress(TimeoutError):
        await asyncio.wait_for(receive(), 4 * SILENCE_S)
    os.kill(os.getpid(), signal.SIGKILL)


@pytest.mark.parametrize("link", ["stream", "req-rep", "key"])
def test_the_application_gets_a_disconnect_and_its_worker_stays(link, tmp_path):
    file, options = tmp_path / "steps", ["--req-rep-only"] * (link == "req-rep")
    local = cluster(APP, *LONG_TIMEOUTS, *options, workers=1)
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


def hangs_after_a_part(environ, start_response):
    keyed_inbox.CLEANUP_TIMEOUT_S = 1.0
    start_response("200 OK", [])
    yield b"begun"
    if environ["PATH_INFO"] == "/hangs":
        time.sleep(NEVER_S)


def test_a_remote_worker_that_hangs_after_a_part_is_replaced_without_its_balancer(tmp_path):
    options = "--deadline", "4s", "--try-timeout", "2s"
    with with_remote_worker(tmp_path, f"{__name__}:hangs_after_a_part", options) as server:
        with server.connect() as client:
            client.sendall(b"GET /hangs HTTP/1.1\r\nHost: a\r\n\r\n")
            assert client.recv(100).startswith(b"HTTP/1.1 200")
            os.kill(pid_of(server.cluster, "balancer.server"), signal.SIGKILL)
        wait_until(lambda: server.get("/").status == 200)
