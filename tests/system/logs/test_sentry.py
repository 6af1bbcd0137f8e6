"""The real ``sentry-sdk`` sends each error once, to a server of this test."""

import gzip
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S, wait_until

HERE = Path(__file__).parent


@pytest.fixture
def sentry():
    events = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if self.headers["Content-Encoding"] == "br":
                import brotli  # the SDK prefers it, if it is installed

                body = brotli.decompress(body)
            else:
                body = gzip.decompress(body)
            _, *lines = map(json.loads, body.splitlines())
            items = zip(lines[::2], lines[1::2], strict=True)
            events.extend(item for head, item in items if head["type"] == "event")
            self.send_response(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        dsn = f"http://key@127.0.0.1:{server.server_port}/1"
        yield SimpleNamespace(events=events, env={"SENTRY_DSN": dsn, "NO_PROXY": "127.0.0.1"})
        server.shutdown()


@pytest.fixture
def without_frameworks(monkeypatch):
    """The SDK imports each of these that is installed, which takes longer than the test."""
    monkeypatch.setenv("NOT_INSTALLED", "aiohttp django fastapi flask httpx starlette tornado")


def fail_once(sentry, path, *options):
    """Return the response to one request, and the only event. A worker sends all at its end."""
    http = HttpClient(free_port())
    options = (*options, "-w", "1", "--http", http.host, *LONG_TIMEOUTS)
    with LaunchedCluster(*options, cwd=HERE, env=sentry.env) as cluster:
        cluster.wait_for_log(http.host)
        answer = http.post(path, 1)
        wait_until(lambda: sentry.events)
    assert answer.status == 500
    assert "is not used" not in cluster.log()
    assert cluster.log().count("in fail_inside") == 1
    (event,) = sentry.events
    assert last_function(event) == "fail_inside"
    return answer, event


def last_function(event):
    return event["exception"]["values"][-1]["stacktrace"]["frames"][-1]["function"]


@pytest.mark.gate_takes_every(2)
@pytest.mark.parametrize(
    ("path", "options"),
    [
        ("/plain", "sentry_jobs:plain"),
        ("/plain", "sentry_jobs:plain --preload --log-format json"),
        ("/awaited", "sentry_jobs:awaited --concurrency 2"),
        ("/stream", "sentry_jobs:stream"),
        ("/", "--app sentry_jobs:wsgi"),
        ("/", "--app sentry_jobs:asgi"),
    ],
)
@pytest.mark.usefixtures("without_frameworks")
def test_an_error_is_one_event_with_its_stack_and_its_request(sentry, path, options):
    answer, event = fail_once(sentry, path, *options.split())
    assert event["extra"]["request_id"] == answer.headers["x-request-id"]


def test_the_integrations_of_installed_frameworks_add_no_second_event(sentry):
    answer, event = fail_once(sentry, "/plain", "sentry_jobs:plain", "--preload")
    assert "django" in event["sdk"]["integrations"]
    assert event["extra"]["request_id"] == answer.headers["x-request-id"]


@pytest.mark.parametrize("options", ["flask()", "fastapi()", "fastapi() --preload"])
def test_an_error_that_a_framework_has_reported_is_not_sent_again(sentry, options):
    fail_once(sentry, "/", "--app", *f"sentry_jobs:{options}".split())


@pytest.mark.usefixtures("without_frameworks")
def test_a_failed_start_is_an_event(sentry):
    cluster = LaunchedCluster("sentry_jobs:BrokenSetup", "-w", "1", cwd=HERE, env=sentry.env)
    cluster.start()
    try:
        assert cluster.launcher.wait(PATIENCE_S) != 0
    finally:
        cluster.close()
    assert [*map(last_function, sentry.events)] == ["fail_inside"]
    assert cluster.log().count("in fail_inside") == 1
