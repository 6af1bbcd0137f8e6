"""By default, an exception's text reaches the log, but no HTTP caller."""

import json
import os
import re
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import wait_until
from tests.support.web.gateway import Gateway, gateway
from tests.system.http.secret_handlers import SECRET

HANDLERS = "tests.system.http.secret_handlers"
OPTIONS = ("-w", "1", *LONG_TIMEOUTS)
BEHIND_PROXY = ("--allowed-hosts", "shop.example.org")


@pytest.fixture(scope="module")
def broken(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """No worker can start while this file exists."""
    return tmp_path_factory.mktemp("hidden") / "broken"


@pytest.fixture(scope="module")
def dashboard() -> HttpClient:
    return HttpClient(free_port())


@pytest.fixture(scope="module")
def api(broken: Path, dashboard: HttpClient) -> Iterator[Gateway]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("BROKEN", str(broken))
        with gateway(
            f"{HANDLERS}:Leaky", *OPTIONS, "--dashboard", dashboard.host, *BEHIND_PROXY, workers=1
        ) as one:
            yield one


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("accept", ["*/*", "application/x-ndjson"])
@pytest.mark.parametrize(
    ("path", "value"),
    [("/raises", 0), ("/returns", 0), ("/retries", 0), ("/streams", 0), ("/streams", 2)],
)
def test_a_caller_gets_an_id_that_finds_the_text_in_the_log(
    api: Gateway, path: str, value: int, accept: str
) -> None:
    answer = api.post_until_cut(path, value, Accept=accept)
    assert SECRET not in f"{answer.headers} {answer.text}"
    error = json.loads(answer.text.splitlines()[-1])
    what = {"/retries": "raised Retry", "/returns": "failed"}.get(path, "raised ConnectionError")
    fix = f"see request {error['request']} in the log, or start with --no-hide-errors"
    assert error["error"].endswith(f"the handler {what}: {fix}")
    pattern = rf"(?s){re.escape(error['request'])}\b.*{SECRET}"
    wait_until(lambda: re.search(pattern, api.cluster.log()), what="the text in the log")


def test_the_texts_of_bad_requests_stay(api: Gateway) -> None:
    assert "size is missing" in api.post("/refuses", 0).text
    assert "valid integer" in api.post("/validates", "large").text


def test_a_repeated_key_shows_no_text(api: Gateway) -> None:
    answers = [api.post("/raises", 0, **{"Idempotency-Key": "a"}) for _ in range(2)]
    assert [(one.status, SECRET in one.text) for one in answers] == [(500, False), (409, False)]


def test_the_dashboard_shows_no_text(api: Gateway, dashboard: HttpClient, broken: Path) -> None:
    def shows(text: str) -> bool:
        paths = ("/status.json", "/worker/Leaky-1.json", "/metrics", "/readyz")
        pages = "".join(dashboard.get(path).text for path in paths)
        assert SECRET not in pages
        return text in pages

    request = api.post("/raises", 0).headers["x-request-id"]
    wait_until(lambda: shows(f"request {request}: see the log"), what="the handler's error")
    broken.touch()
    os.kill(api.cluster.launcher.pid, signal.SIGHUP)
    api.post("/leaves", 0)
    wait_until(lambda: shows('"event":"failed"'), what="the failed start")
    wait_until(lambda: shows('"last_death":"see the log"'), what="the worker's end")
    assert SECRET not in api.post("/raises", 0, **{"X-Timeout": "100ms"}).text
    with dashboard.connect() as connection, connection.makefile() as lines:
        connection.sendall(f"GET /stream HTTP/1.1\r\nHost: {dashboard.host}\r\n\r\n".encode())
        past = next(line for line in lines if line.startswith("data:"))
    assert request in past
    assert SECRET not in past
    broken.unlink()


@pytest.mark.parametrize(
    ("options", "caller_reads", "page_shows"),
    [
        ((), False, True),
        (("--hide-errors",), False, False),
        (("--no-hide-errors", *BEHIND_PROXY), True, True),
    ],
)
def test_who_reads_the_text(options, caller_reads, page_shows, monkeypatch, tmp_path) -> None:
    monkeypatch.setenv("BROKEN", str(tmp_path / "never"))
    page = HttpClient(free_port())
    options = *OPTIONS, *options, "--dashboard", page.host
    with gateway(f"{HANDLERS}:Leaky", *options, workers=1) as api:
        api.cluster.wait_for_log(f"on http://{page.host}/")
        wait_until(lambda: "Leaky-1" in page.get("/status.json").text, what="the dashboard")
        answer = api.post("/raises", 0)
        assert (SECRET in answer.text) == caller_reads
        request = answer.headers["x-request-id"]
        # The id alone is on the page earlier, as that of the running request.
        error = SECRET if page_shows else f"request {request}: see the log"
        wait_until(lambda: error in page.get("/worker/Leaky-1.json").text, what="the error")
        assert (SECRET in page.get("/worker/Leaky-1.json").text) == page_shows


def test_a_web_application_shows_no_text() -> None:
    with gateway("--app", f"{HANDLERS}:app", *OPTIONS, workers=1) as api:
        answers = [api.get("/raises"), api.get("/retries")]
    assert [(one.status, SECRET in one.text) for one in answers] == [(500, False), (503, False)]
