"""The client of a module serves Celery, gunicorn and Django while a busy worker is killed."""

import os
import signal
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
from celery import Celery

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.clients_in_frameworks

WORKERS = 4
"""More than gunicorn has processes, so that one of its processes has several calls open."""
LATER_CALLS = 24


@pytest.fixture(autouse=True, params=["", "yes"], ids=["unused at import", "called at import"])
def _cluster(request, monkeypatch):
    """Start a cluster, and set the variables that the applications read."""
    with LaunchedCluster(
        "tests.support.handlers.jobs:work", "-w", str(WORKERS), *LONG_TIMEOUTS
    ) as cluster:
        cluster.wait_for_workers(WORKERS)
        monkeypatch.setenv("JOBS_ADDRESS", cluster.address)
        monkeypatch.setenv("CALLS_AT_IMPORT", request.param)
        yield


@pytest.fixture
def redis_url(folder, monkeypatch):
    """Start a Redis server that listens only on a Unix socket."""
    path = f"{folder}/redis"

    def listens():
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(path) == 0

    with running(["redis-server", "--port", "0", "--unixsocket", path, "--save", ""], cwd=folder):
        wait_until(listens, what="Redis")
        monkeypatch.setenv("REDIS_URL", f"redis+socket://{path}")
        yield os.environ["REDIS_URL"]


@contextmanager
def server(command, **options):
    """Run ``python -m`` with the command for the length of the block, then kill its processes."""
    words = [sys.executable, "-m", *command.split()]
    with running(words, start_new_session=True, **options) as process:
        try:
            yield
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def check_calls_through_a_crash(call, record, gate):
    """Keep each worker busy with a call, kill one worker, and make more calls. Each caller must get
    the result of its own job, and only the job of the killed worker may run twice."""
    jobs = [
        {"name": number, "record": record.path, "until": gate.path}
        for number in range(WORKERS + LATER_CALLS)
    ]
    with ThreadPoolExecutor(len(jobs)) as threads:
        futures = [threads.submit(call, job) for job in jobs[:WORKERS]]

        def are_all_busy():
            assert [future.result() for future in futures if future.done()] == []
            return len(record.every_run()) == WORKERS

        try:
            wait_until(are_all_busy, what="a call in each worker")
            killed = record.every_run()[0]
            os.kill(killed["pid"], signal.SIGKILL)
            futures += [threads.submit(call, job) for job in jobs[WORKERS:]]
        finally:
            gate.open()

    for number, future in enumerate(futures):
        result, (*earlier, last) = future.result(), record.runs(number)
        assert (result["pid"], result["started_at"]) == (last["pid"], last["started_at"])
        assert earlier == ([killed] if number == killed["name"] else [])


def test_a_client_serves_the_forked_children_of_celery(redis_url, record, gate):
    worker = f"worker --pool prefork --concurrency {WORKERS} --without-mingle"
    with (
        server(f"celery --app {__package__}.celery_app {worker}"),
        Celery(broker=redis_url, backend=redis_url) as app,
    ):

        def call(job):
            result = app.send_task("forward", [job])
            try:
                return result.get(PATIENCE_S)
            finally:
                # After a timeout, the result's finalizer would wait for a Redis that has ended.
                result.backend = None

        check_calls_through_a_crash(call, record, gate)


@pytest.mark.parametrize(
    ("module", "options"),
    [
        pytest.param("wsgi_app", "--preload --threads 8", id="preloaded with threads"),
        pytest.param("wsgi_app", "--preload --worker-class gevent", id="preloaded with gevent"),
        pytest.param("django_app", "--threads 8", id="async view"),
        pytest.param("django_app", "--preload --threads 8", id="preloaded async view"),
    ],
)
def test_a_client_serves_the_concurrent_requests_of_gunicorn(module, options, record, gate):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        http = HttpClient(listener.getsockname()[1])

        def call(job):
            answer = http.post("/", job)
            assert answer.status == 200
            return answer.json

        options += f" --workers 2 --bind fd://{listener.fileno()} --no-control-socket"
        with server(f"gunicorn {options} {__package__}.{module}", pass_fds=[listener.fileno()]):
            check_calls_through_a_crash(call, record, gate)
