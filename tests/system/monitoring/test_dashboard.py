"""A real cluster with its dashboard, which shows what is true, and whose troubles are its own."""

import os
import signal

import pytest

from balancer.cli.top.worker_table import columns
from balancer.protocol.control.status_text import render
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.gateway import pid_of
from tests.support.web.metrics import metrics_of

MODULE = "balancer.web.dashboard"


@pytest.fixture
def page():
    return HttpClient(free_port())


@pytest.fixture
def cluster(page):
    options = ("-w", "1", "--dashboard", page.host, *LONG_TIMEOUTS)
    with LaunchedCluster("tests.support.handlers.jobs:work", *options) as cluster:
        cluster.wait_for_log(f"on http://{page.host}/")
        wait_until(lambda: page.get("/readyz").status == 200)
        yield cluster


def test_the_counters_add_up_to_what_the_clients_saw(cluster, page, tmp_path):
    with asker(cluster.address) as client:
        requests = [{}] * 10 + [{"sleep_s": "no number"}] * 3 + [{"do": "crash", "tries": 1}]
        assert [client.ask(one).status for one in requests] == [200] * 10 + [500] * 3 + [200]
        assert client.ask({"until": str(tmp_path / "go")}, timeout_ms=100).status == 504
        (tmp_path / "go").touch()
    deadlines = ("failover_requests_total", "deadline", "504")
    metrics = wait_until(lambda: (found := metrics_of(page)).get(deadlines) and found)
    told = {key[1:]: n for key, n in metrics.items() if key[0] == "failover_requests_total" and n}
    assert told == {("none", "200"): 11, ("handler_error", "500"): 3, ("deadline", "504"): 1}
    assert metrics["failover_failovers_total",] == 1
    assert metrics["failover_tries_total", "died", "work"] == 1
    assert metrics["failover_tries_total", "answer", "work"] == 14
    assert metrics["failover_request_duration_seconds_count", "work"] == 14
    assert metrics["failover_request_duration_seconds_count", "none"] == 1
    assert metrics["failover_worker_restarts_total", "signal"] == 1
    assert metrics["failover_requests_in_flight",] == 0
    cluster.launcher.terminate()
    assert cluster.launcher.wait(PATIENCE_S) == 0


def test_the_dashboard_is_replaced_after_its_death_and_ends_with_its_launcher(
    cluster, page, tmp_path
):
    with asker(cluster.address) as client:
        held = client.send({"until": str(tmp_path / "go")})
        cluster.wait_for_holder()
        pid = wait_until(lambda: pid_of(cluster, MODULE))
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not is_alive(pid))
        wait_until(lambda: page.get("/readyz").status == 200)
        (tmp_path / "go").touch()
        assert (client.reply(held).status, client.reply(held).tried) == (200, [])
    pid = wait_until(lambda: pid_of(cluster, MODULE))
    cluster.launcher.kill()
    wait_until(lambda: not is_alive(pid))


def test_status_and_top_show_the_errors_of_each_worker(cluster):
    with asker(cluster.address) as client:
        assert "ERRORS" not in render(cluster.look())
        assert [client.ask({"sleep_s": "no number"}).status for _ in range(2)] == [500] * 2
    status = cluster.look()
    titles, row = (line.split() for line in render(status).splitlines()[3:5])
    assert row[titles.index("ERRORS")] == "2"
    shown = {one.title: one.cell(status["workers"][0]) for one in columns(status["workers"], 80)}
    assert shown["ERRORS"].plain == "2"


def test_the_errors_of_the_gateway_are_counted_from_zero_and_outlast_its_process(page):
    http = HttpClient(free_port())
    options = ("-w", "1", "--dashboard", page.host, "--http", http.host, *LONG_TIMEOUTS)
    with LaunchedCluster("tests.support.handlers.jobs:work", *options) as cluster:

        def counts():
            found = metrics_of(page)
            return [found.get(("failover_http_errors_total", one)) for one in ("400", "404", "500")]

        wait_until(lambda: counts() == [0, 0, 0])
        assert metrics_of(page)["failover_requests_total", "app_error", "500"] == 0
        assert http.post("/absent", 1).status == 404
        assert http.post("/", {"sleep_s": "no number"}).status == 500  # the balancer counts it
        wait_until(lambda: counts() == [0, 1, 0])
        os.kill(pid_of(cluster, "balancer.web.gateway"), signal.SIGKILL)
        cluster.wait_for_log("killed by SIGKILL")
        assert http.request("POST", "/", {"X-Timeout": "soon"}, b"1").status == 400
        wait_until(lambda: counts() == [1, 1, 0])
        assert metrics_of(page)["failover_errors_total", "4xx", "gateway"] == 2
