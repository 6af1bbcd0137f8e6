"""An idle worker stays while it has background work, and stops when that has ended."""

import os
import signal
import threading
import time
from collections import defaultdict
from contextlib import ExitStack, closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import msgpack
import pytest
import zmq

from balancer import Client
from balancer.protocol.vocabulary import WorkerId
from balancer.protocol.wire.task import Task
from balancer.router.core.actions import Forward
from balancer.router.core.events import IdleAnswered, ReplyArrived, WorkerReady
from balancer.router.links.keyed_link import KeyedLink, KeySettings
from balancer.router.links.lane_link import LaneLink
from balancer.router.links.worker_socket import Target
from tests.support.clusters.background_work import (
    PROGRAMS,
    Notes,
    assert_stays_for,
    wait_for_end,
    without_workers,
)
from tests.support.http import HttpClient
from tests.support.link_events import read_until
from tests.support.machines.remote_worker import SECRET, Worker
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S, wait_until

SEVERAL_QUESTIONS_S = 1.0
"""For what must not happen. On a slow machine a test then shows less, but does not fail."""
LANES = ("--concurrency", "4")
with_and_without_lanes = pytest.mark.parametrize("options", [(), LANES], ids=["alone", "lanes"])


@pytest.fixture
def notes(tmp_path):
    return Notes(tmp_path)


@contextmanager
def handler(notes, name, *options):
    with (
        without_workers(notes, f"{PROGRAMS}:{name}", *options) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        yield client


class SharedClusters:
    """One cluster for each command line. It has no worker between tests, so each gets a new one."""

    def __init__(self, stack, folders):
        self._stack = stack
        self._folders = folders
        self._running = {}
        self._ports = defaultdict(free_port)

    @contextmanager
    def handler(self, name, *options):
        with (
            self._use(f"{PROGRAMS}:{name}", *options) as (cluster, notes),
            Client(cluster.address, timeout=PATIENCE_S) as client,
        ):
            yield client, notes

    @contextmanager
    def application(self, name, *options):
        http = HttpClient(self._ports[name, options])
        with self._use("--app", f"{PROGRAMS}:{name}", "--http", http.host, *options) as (_, notes):
            yield http, notes

    @contextmanager
    def _use(self, *arguments):
        if arguments not in self._running:
            notes = Notes(self._folders.mktemp("notes"))
            cluster = self._stack.enter_context(without_workers(notes, *arguments))
            self._running[arguments] = cluster, notes
        cluster, notes = self._running[arguments]
        wait_until(lambda: not cluster.look()["workers"], what="a pool without workers")
        notes.clear()
        try:
            yield cluster, notes
        finally:
            notes.open_gate()
            print(notes.read("answers")[-3:])
        assert "Traceback" not in cluster.log()


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with ExitStack() as stack:
        yield SharedClusters(stack, tmp_path_factory)


@pytest.mark.parametrize(
    ("name", "start", "work", "options"),
    [
        ("Plain", "thread", "thread mail", ()),
        ("Plain", "thread", "thread mail", LANES),
        ("Plain", "pool_job", "thread module_0", ()),
        ("Plain", "process_job", "thread ", ()),
        ("Plain", "task_in_other_loop", "(work_async)", ()),
        ("Batch", "thread", "thread mail", ()),
        ("Async", "task", "task mail (work_async)", ()),
        ("Async", "task", "task mail (work_async)", LANES),
        ("Async", "executor_job", "thread asyncio_0", ()),
        ("Async", "executor_job", "thread asyncio_0", LANES),
    ],
)
def test_a_handler_is_closed_after_its_background_work(name, start, work, options, shared):
    with shared.handler(name, *options) as (client, notes):
        assert_stays_for(work, client.call(start), notes)
        assert notes.read("events") == ["work ended", "closed"]


def test_the_idle_processes_of_joblib_keep_no_worker(shared):
    with shared.handler("Plain") as (client, notes):
        wait_for_end(client.call("with_joblib"))
        assert notes.read("events") == ["closed"]


@pytest.mark.gate_takes_each_value
@with_and_without_lanes
@pytest.mark.parametrize(("name", "start"), [("Plain", "ordinary"), ("Async", "ordinary_async")])
def test_idle_pools_daemons_and_what_the_start_began_keep_no_worker(name, start, options, shared):
    with shared.handler(name, *options) as (client, notes):
        wait_for_end(client.call(start))
        assert notes.read("events") == ["closed"]


@pytest.mark.gate_takes_each_value
@with_and_without_lanes
@pytest.mark.parametrize("work", ["work", "work_async"])
def test_the_lifespan_ends_after_the_background_tasks_of_fastapi(work, options, shared):
    with shared.application("fastapi_app", *options) as (http, notes):
        assert_stays_for("task ", http.get(f"/after/{work}").json, notes)
        assert notes.read("events") == ["work ended", "closed"]


class KeepsAlive(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.send_response(204)
        self.end_headers()


@pytest.mark.gate_takes_every(2)
@with_and_without_lanes
def test_a_connection_of_httpx_and_an_idle_thread_of_anyio_keep_no_worker(options, shared):
    with ThreadingHTTPServer(("127.0.0.1", 0), KeepsAlive) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            with shared.application("fastapi_app", *options) as (http, notes):
                wait_for_end(http.get(f"/fetch/{server.server_port}").json)
                assert notes.read("events") == ["closed"]
        finally:
            server.shutdown()


@pytest.mark.gate_takes_every(2, first=1)
@with_and_without_lanes
def test_a_thread_of_flask_keeps_its_worker(options, shared):
    with shared.application("flask_app", *options) as (http, notes):
        assert_stays_for("thread mail", http.get("/after/thread").json, notes)
        assert notes.read("events") == ["work ended"]


@pytest.mark.gate_takes_every(2)
@with_and_without_lanes
def test_the_close_of_a_wsgi_response_keeps_its_worker(options, shared):
    with shared.application("flask_app", *options) as (http, notes):
        pid = http.get("/after/work").json
        time.sleep(SEVERAL_QUESTIONS_S)
        assert "" not in notes.read("answers")
        notes.open_gate()
        wait_for_end(pid)
        assert notes.read("events") == ["work ended"]


@pytest.mark.gate_takes_every(2, first=1)
@with_and_without_lanes
def test_an_open_stream_keeps_its_worker(options, notes):
    with handler(notes, "Streaming", *options) as client:
        chunks = client.stream(3)
        pid = next(chunks)
        time.sleep(SEVERAL_QUESTIONS_S)
        assert list(chunks) == [pid, pid]
        wait_for_end(pid)
        assert notes.read("events") == ["closed"]


def test_a_task_that_blocks_the_loop_beyond_the_timeouts_is_not_killed(notes):
    with handler(notes, "Async", "--try-timeout", "1s") as client:
        pid = client.call("blocked_loop", try_timeout=PATIENCE_S)
        wait_until(lambda: notes.read("events"), what="the blocked loop")
        time.sleep(3)
        notes.open_gate()
        wait_for_end(pid)
        assert notes.read("events") == ["blocked", "work ended", "closed"]


@pytest.mark.gate_takes_every(2)
@with_and_without_lanes
def test_a_worker_that_dies_during_the_question_is_replaced(options, notes):
    with handler(notes, "Async", *options) as client:
        pid = client.call("blocked_loop")
        wait_until(lambda: notes.read("events"), what="the blocked loop")
        time.sleep(SEVERAL_QUESTIONS_S)
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: "closed" in notes.read("events"), what="the stop of its replacement")
        assert client.call("nothing") != pid


@pytest.mark.gate_takes_every(2, first=1)
@with_and_without_lanes
def test_questions_do_not_count_as_requests(options, notes):
    with (
        without_workers(notes, f"{PROGRAMS}:Plain", "--max-requests", "3", *options) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        client.call("thread")
        wait_until(lambda: len(notes.read("answers")) > 5, what="six questions")
        assert "served 3 requests" not in cluster.log()


@pytest.mark.gate_takes_every(2)
@with_and_without_lanes
def test_a_worker_with_a_key_names_its_background_work(options, notes, monkeypatch):
    def ask():
        assert link.ask_idle()
        return read_until(link, IdleAnswered)[-1].background_work

    monkeypatch.setenv("NOTES", str(notes.folder))
    with (
        Worker(notes.folder, f"{PROGRAMS}:Async", arguments=options) as worker,
        zmq.Context() as context,
    ):
        process = WorkerId("w-1", 1)
        target = Target(
            process, worker.address, must_ping=True, secret=SECRET, has_lanes=bool(options)
        )
        kind = LaneLink if options else KeyedLink
        with closing(kind(context, target, 9999, KeySettings(str(worker.key)))) as link:
            read_until(link, WorkerReady)
            assert ask() == ""
            holder = WorkerId("w-1", 1, lane=1) if options else process
            attempt = Forward(request=1, worker=holder, attempt=1, remaining_s=60.0, expires_at=0.0)
            link.send_request(attempt, Task(msgpack.packb("task"), "r-1", 1, 60.0))
            read_until(link, ReplyArrived)
            assert ask() == "task mail (work_async)"
            notes.open_gate()
            wait_until(lambda: ask() == "", what="the end of the task")
