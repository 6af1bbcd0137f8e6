"""Applications and functions that gevent or eventlet has patched.

They are in neither tier, because httpbin needs an older greenlet than they do. Give pytest the path
of this file to run them.
"""

import http.client
import subprocess
import sys
from contextlib import closing

import pytest

from balancer import Cluster
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.clusters.background_work import (
    Notes,
    application,
    assert_stays_for,
    wait_for_end,
)
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.servers import cluster

pytestmark = pytest.mark.green_threads

PATCHES = {
    "gevent": "from gevent import monkey; monkey.patch_all()",
    "eventlet": "import eventlet; eventlet.monkey_patch()",
}
APP = """
import os, threading, time

def wait_for(path):
    while not os.path.exists(path):
        time.sleep(0.01)

def background():
    wait_for("wake")
    open("woken", "w").close()

def parts():
    yield from (b"a", b"b", b"c")
    wait_for("go-on")
    yield from [bytes(1 << 16)] * 100

def app(environ, start_response):
    start_response("200 OK", [])
    if environ["PATH_INFO"] == "/parts":
        return parts()
    threading.Thread(target=background, daemon=True).start()
    return [b"%d" % len(environ["wsgi.input"].read())]
"""


@pytest.mark.parametrize("options", [[], ["--preload"], ["--concurrency", "4"]])
@pytest.mark.parametrize("library", PATCHES)
def test_greenlets_run_between_requests_and_hold_back_no_part(library, options, tmp_path):
    (tmp_path / "shop.py").write_text(PATCHES[library] + APP)
    with cluster("shop:app", *LONG_TIMEOUTS, *options, workers=1, cwd=tmp_path) as server:
        assert server.post("/", bytes(3_000_000)).text == "3000000"
        (tmp_path / "wake").touch()
        wait_until((tmp_path / "woken").exists, what="the greenlet")
        with closing(http.client.HTTPConnection("127.0.0.1", server.port, PATIENCE_S)) as client:
            client.request("GET", "/parts")
            with client.getresponse() as response:
                assert response.read(3) == b"abc"
                (tmp_path / "go-on").touch()
                assert len(response.read()) == 100 << 16
    assert "Traceback" not in server.cluster.log()


@pytest.mark.parametrize("options", [[], ["--concurrency", "4"]])
@pytest.mark.parametrize(
    ("start", "work"),
    [("greenlet", "greenlet "), ("thread", "thread mail"), ("pool_job", "thread module_")],
)
def test_a_greenlet_of_gevent_keeps_its_worker_until_it_ends(start, work, options, tmp_path):
    notes = Notes(tmp_path)
    with application(
        notes, "app", *options, module="tests.system.web_apps.gevent_program"
    ) as server:
        assert_stays_for(work, server.get(f"/{start}").json, notes)
        wait_for_end(server.get("/ended").json)


JOBS = """
import asyncio, time

def plain(number):
    time.sleep(0.01)
    return 2 * number

async def waiting(number):
    await asyncio.sleep(0.01)
    return 2 * number

async def app(scope, receive, send):
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": b"patched"})
"""


@pytest.mark.parametrize("concurrency", [1, 4])
@pytest.mark.parametrize("function", ["plain", "waiting"])
@pytest.mark.parametrize("library", PATCHES)
def test_the_module_of_a_function_may_patch(library, function, concurrency, tmp_path, monkeypatch):
    (tmp_path / "patched_jobs.py").write_text(PATCHES[library] + JOBS)
    monkeypatch.syspath_prepend(tmp_path)
    options = {"workers": 1, "restart": False, "concurrency": concurrency}
    with Cluster(f"patched_jobs:{function}", **options) as workers:
        assert list(workers.map(range(8))) == [2 * number for number in range(8)]


@pytest.mark.parametrize("options", [[], ["--concurrency", "4"]])
@pytest.mark.parametrize("library", PATCHES)
def test_the_module_of_an_asgi_application_may_patch(library, options, tmp_path):
    (tmp_path / "shop.py").write_text(PATCHES[library] + JOBS)
    with cluster("shop:app", *LONG_TIMEOUTS, *options, workers=1, cwd=tmp_path) as server:
        assert server.get("/").text == "patched"


MANY_FILES = """
FILES = [open(__file__) for _ in range(1100)]

def count(request):
    return len(FILES)

def app(environ, start_response):
    start_response("200 OK", [])
    return [b"%d" % len(FILES)]
"""


@pytest.mark.parametrize("library", PATCHES)
def test_a_patched_module_may_hold_more_files_than_select_takes(library, tmp_path, monkeypatch):
    (tmp_path / "shards.py").write_text(PATCHES[library] + MANY_FILES)
    monkeypatch.syspath_prepend(tmp_path)
    with Cluster("shards:count", workers=1, restart=False) as workers:
        assert workers.call(0, timeout=PATIENCE_S) == 1100
    with cluster("shards:app", *LONG_TIMEOUTS, workers=1, cwd=tmp_path) as server:
        assert server.get("/").text == "1100"


WAITING_REQUEST = f"""
from balancer.worker.sockets.polls import poll_for_plain_function
{PATCHES["gevent"]}
import gevent, os, select

request, sender = os.pipe()
os.write(sender, b"request")
poll = poll_for_plain_function()
poll.register(request, select.POLLIN)
greenlet = gevent.spawn(int)
assert poll.poll(1000) and greenlet.ready()
"""


def test_a_greenlet_that_is_ready_runs_before_a_request_that_already_waits():
    subprocess.run([sys.executable, "-c", WAITING_REQUEST], check=True, timeout=PATIENCE_S)
