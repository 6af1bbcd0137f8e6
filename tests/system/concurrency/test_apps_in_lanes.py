"""Web applications in workers with lanes."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_address
from tests.system.concurrency.lane_cluster import Calls


@contextmanager
def served(folder, app, *arguments, workers=2):
    port = int(free_address().rpartition(":")[2])
    options = "--app", f"tests.system.concurrency.lane_apps:{app}", "--http", f"127.0.0.1:{port}"
    sizes = "-w", str(workers), "--concurrency", "16"
    with (
        ThreadPoolExecutor(16) as threads,
        LaunchedCluster(*options, *sizes, *arguments) as cluster,
    ):
        cluster.wait_for_workers(workers)
        http = HttpClient(port)

        def submit(method):
            return threads.submit(http.request, method, f"/?{folder}")

        yield http, submit, Calls(None, folder)


@pytest.mark.parametrize("app", ["asgi", "wsgi"])
def test_a_death_costs_only_the_post(tmp_path, app):
    with served(tmp_path, app, *LONG_TIMEOUTS) as (_, submit, calls):
        gets = [submit("GET") for _ in range(6)]
        calls.wait_for("begun", 6)
        post = submit("POST")
        calls.wait_for("begun", 7)
        os.kill(int(dict(calls.noted("begun"))["POST"]), signal.SIGKILL)
        assert post.result().status == 503
        results = [answer.json for answer in calls.finish(gets)]
    assert len({one["id"] for one in results}) == 6
    assert sorted(one["attempt"] for one in results) == [1, 1, 1, 2, 2, 2]
    assert {one["is_main"] for one in results} == {app == "asgi"}


@pytest.mark.short_limit
def test_a_request_past_its_deadline_is_cancelled_and_the_process_stays(tmp_path):
    limits = "--deadline", "3s"  # the request must begin in this time, even on a busy machine
    with served(tmp_path, "asgi", *limits, workers=1) as (_, submit, calls):
        assert submit("GET").result().status == 504
        calls.wait_for("cancelled", 1)
        [answer] = calls.finish([submit("GET")])
    assert answer.json["pid"] == int(calls.noted("cancelled")[0][1])


def test_an_open_wsgi_stream_is_closed_before_its_worker_ends(tmp_path):
    with served(tmp_path, "wsgi", "--drain-timeout", "0.2s", workers=1) as (http, _, calls):
        connection = http.connect()
        connection.sendall(f"GET /endless?{tmp_path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        assert connection.recv(100).startswith(b"HTTP/1.1 200")
    connection.close()
    assert len(calls.noted("closed")) == 1
