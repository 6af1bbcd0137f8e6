"""What the dashboard answers over real HTTP, and what it refuses to whom."""

import json

import pytest

from tests.support.fakes.fake_cluster import FakeCluster, event
from tests.support.fixtures.dashboard import TOKEN
from tests.support.waiting import wait_until
from tests.support.web.dashboard import Dashboard
from tests.unit.web.dashboard_requests import PAGES

pytestmark = pytest.mark.needs("httptools", "starlette", "prometheus_client")

# --- reading -----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("path", "kind"),
    [
        ("/", "text/html; charset=utf-8"),
        ("/page/main.js", "text/javascript; charset=utf-8"),
        ("/page/page.css", "text/css; charset=utf-8"),
        ("/page/icon.svg", "image/svg+xml"),
        ("/healthz", "text/plain; charset=utf-8"),
        ("/readyz", "text/plain; charset=utf-8"),
        ("/status.json", "application/json"),
        ("/worker/slow-1.json", "application/json"),
        ("/metrics", "text/plain; version=0.0.4; charset=utf-8"),
    ],
)
def test_each_page_answers_get_and_head_with_its_content_type(
    dashboard: Dashboard, path: str, kind: str
) -> None:
    answer = dashboard.get(path)
    assert (answer.status, answer.headers["content-type"]) == (200, kind)
    head = dashboard.request("HEAD", path)
    assert (head.status, head.body) == (200, b"")
    assert head.headers["content-type"] == kind


def test_a_head_request_for_the_stream_leaves_the_connection_usable(dashboard: Dashboard) -> None:
    """So that the connection is free for what comes next."""
    head = f"HEAD /stream HTTP/1.1\r\nHost: {dashboard.host}\r\n\r\n".encode()
    with dashboard.connect() as connection, connection.makefile("rb") as lines:
        for _ in range(2):
            connection.sendall(head)
            assert lines.readline() == b"HTTP/1.1 200 OK\r\n"
            while lines.readline() != b"\r\n":
                pass


def test_every_file_of_the_page_is_served_and_no_other(dashboard: Dashboard) -> None:
    page = dashboard.get("/").text
    assert '"page/main.js"' in page
    for path in ("/page/", "/page/../metrics.py", "/page/%2e%2e/metrics.py", "/page/nothing.js"):
        assert dashboard.get(path).status == 404


@pytest.mark.slow
def test_status_json_matches_the_cluster_and_omits_private_fields(
    cluster: FakeCluster, dashboard: Dashboard
) -> None:
    secrets = {"body": "secret", "argv": ["secret"], "environment": {"KEY": "secret"}}
    cluster.set_worker("slow-3", **secrets, stack="a secret stack")
    cluster.change(lambda status: status["cluster"].update(secrets))
    cluster.set_worker("slow-3", why="\x1b[2J\u202edrained")

    def status() -> dict[str, object]:
        found: dict[str, object] = dashboard.get("/status.json").json
        return found

    wait_until(lambda: "drained" in json.dumps(status()), what="the change in the status")
    assert "secret" not in json.dumps(status())
    assert r"\u001b[2J\u202edrained" in dashboard.get("/worker/slow-3.json").json["worker"]["why"]
    assert dashboard.get("/worker/slow-3.json").json["stack"] == "a secret stack"
    shown = status()
    assert shown["queue"] == cluster.status["queue"]
    assert shown["totals"] == cluster.status["totals"]
    cluster.set_worker("slow-3", why="", stack="")


def test_a_worker_has_a_history(cluster: FakeCluster, dashboard: Dashboard) -> None:
    for number in range(60):
        cluster.emit(event(f"line {number}", worker="quick-1", body="secret"))
    stack = "hangs:\n  File x.py, line 1"
    cluster.emit(event(stack, worker="quick-1", event="stack"))

    def history() -> list[dict[str, str]]:
        found: list[dict[str, str]] = dashboard.get("/worker/quick-1.json").json["events"]
        return found

    wait_until(lambda: history() and history()[-1]["text"] == stack, what="the last event")
    assert [one["text"] for one in history()] == [f"line {n}" for n in range(11, 60)] + [stack]
    told = dashboard.get("/worker/quick-1.json")
    assert told.json["stack"] == stack
    assert told.json["worker"]["name"] == "quick-1"
    assert "secret" not in told.text
    assert dashboard.get("/worker/nobody.json").status == 404


def test_an_unknown_path_names_the_probes(dashboard):
    response = dashboard.get("/health")
    assert response.status == 404
    assert "/healthz, /readyz" in response.text


@pytest.mark.slow
def test_a_stopping_cluster_is_not_ready(cluster, dashboard):
    for is_draining, expected in ((True, 503), (False, 200)):
        changed = cluster.status["cluster"] | {"draining": is_draining}
        cluster.change(lambda status, changed=changed: status.update(cluster=changed))
        wait_until(lambda expected=expected: dashboard.get("/readyz").status == expected)


@pytest.mark.slow
def test_ready_means_that_somebody_is_in_rotation(
    cluster: FakeCluster, dashboard: Dashboard
) -> None:
    assert dashboard.get("/readyz").text == "4 in rotation\n"
    before = cluster.status["workers"]

    def all_down(status: dict[str, object]) -> None:
        status["workers"] = [{**one, "state": "drained"} for one in before]

    cluster.change(all_down)
    wait_until(lambda: dashboard.get("/readyz").status == 503, what="nobody is ready")
    assert dashboard.get("/healthz").status == 200
    cluster.change(lambda status: status.update(workers=before))
    wait_until(lambda: dashboard.get("/readyz").status == 200, what="somebody is ready")


# --- who may ask -------------------------------------------------------------------------------


@pytest.mark.parametrize(("size_bytes", "status"), [(65_000, 200), (66_000, 431)])
def test_the_head_of_a_request_may_have_64_kib(
    dashboard: Dashboard, size_bytes: int, status: int
) -> None:
    """Wherever they are: in a header or in the path."""
    assert dashboard.get("/", x_padding="x" * size_bytes).status == status
    assert dashboard.get(f"/?{'x' * size_bytes}").status == {431: 414}.get(status, status)


@pytest.mark.parametrize(
    "method", ["PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "CONNECT", "PROPFIND"]
)
def test_an_unsupported_method_gets_a_405(
    cluster: FakeCluster, dashboard: Dashboard, method: str
) -> None:
    for path in ("/", "/status.json", "/admin/kill", "/nowhere"):
        answer = dashboard.request(method, path, {"Authorization": f"Bearer {TOKEN}"})
        assert answer.status == 405
        assert answer.headers["allow"] == "GET, HEAD, POST"
    assert cluster.asked_for("kill") == []


def test_a_post_to_a_page_and_a_get_of_an_action_get_a_405(dashboard: Dashboard) -> None:
    assert dashboard.request("POST", "/status.json").status == 405
    assert dashboard.get("/admin/drain").status == 405


@pytest.mark.parametrize("path", [*PAGES, "/readyz", "/nowhere", "/admin/drain"])
def test_every_response_has_the_security_headers(dashboard: Dashboard, path: str) -> None:
    for headers in ({}, {"Host": "evil.example"}, {"Origin": "null"}):
        answer = dashboard.request("GET", path, headers)
        policy = answer.headers["content-security-policy"]
        rules = dict(rule.split(" ", 1) for rule in policy.split("; "))
        # Only those that load something fall back on the default.
        for name in ("default-src", "base-uri", "form-action", "frame-ancestors"):
            assert rules[name] == "'none'"
        kinds = ("script", "style", "img", "connect")
        assert all(rules[f"{kind}-src"] == "'self'" for kind in kinds)
        assert rules["require-trusted-types-for"] == "'script'"
        assert rules["trusted-types"] == "'none'"
        assert "unsafe" not in policy
        assert answer.headers["x-content-type-options"] == "nosniff"
        assert answer.headers["x-frame-options"] == "DENY"
        assert answer.headers["cache-control"] == "no-store"
        assert answer.headers["referrer-policy"] == "no-referrer"
        assert answer.headers["cross-origin-resource-policy"] == "same-origin"
        assert answer.headers["cross-origin-opener-policy"] == "same-origin"
        assert not any(name.startswith("access-control") for name in answer.headers)
        assert "server" not in answer.headers
