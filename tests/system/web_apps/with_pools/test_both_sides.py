"""A web application and the function that it calls run in one cluster."""

import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

import balancer
from balancer import Client
from balancer.protocol.control import queries
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import PROJECT, python_path
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.steady_callers import steady_callers
from tests.system.web_apps.with_pools.model import shout

APP, MODEL = f"{__package__}.django_site:app", f"{__package__}.model:shout"
READY = "/.well-known/failover-cluster/readyz"
ask = partial(queries.ask, timeout_s=PATIENCE_S)


@pytest.fixture
def http():
    return HttpClient(free_port())


@pytest.fixture
def service(http, tmp_path):
    def cluster(*options):
        app = "--app", APP, "--http", f"127.0.0.1:{http.port}", "--concurrency", "8"
        env = {"PYTHONPATH": python_path(PROJECT)}
        return LaunchedCluster(*app, *LONG_TIMEOUTS, *options, cwd=tmp_path, env=env)

    return cluster


def reload(cluster):
    ask(cluster.name, "reload", begins=True)
    wait_until(lambda: ask(cluster.name, "reload", begins=False)["done"])


def test_no_request_is_lost_through_crashes_and_commands(service, http, tmp_path):
    def send(method, text):
        return http.request(method, f"/{text}").text

    with service(MODEL, "-w", "2") as cluster, steady_callers(send, 16) as outcomes:
        cluster.wait_for_workers(4)
        assert send("POST", "crash") == "CRASH"
        for name in ("shout-1", "shout-2"):
            cluster.wait_for_workers(4)
            cluster.kill(name)
            outcomes.wait_for_more()
        reload(cluster)
        assert ask(cluster.name, "scale", pool="shout", workers=1)["changed"]
        since = ask(cluster.name, "restart_older", worker=None, since=None)["since"]
        wait_until(lambda: ask(cluster.name, "restart_older", worker=None, since=since)["done"])
        outcomes.wait_for_more()
    assert [one for one in outcomes if one[2] != one[1].upper()] == []
    posted = ["crash", *(text for method, text, _ in outcomes if method == "POST")]
    assert sorted((tmp_path / "POSTs").read_text().split()) == sorted(posted)


@pytest.mark.short_limit
def test_a_hang_fails_over_inside_a_post(service, http, tmp_path):
    with service(MODEL, "-w", "2", "--try-timeout", "2s") as cluster:
        cluster.wait_for_workers(4)
        assert http.post("/hang", b"").text == "HANG"
    assert (tmp_path / "POSTs").read_text() == "hang\n"


@pytest.mark.short_limit
def test_a_get_that_waits_for_a_slow_model_runs_once(service, http, tmp_path):
    with service(MODEL, "-w", "2") as cluster:
        cluster.wait_for_workers(4)
        assert http.get("/slow").text == "SLOW"
    assert (tmp_path / "GETs").read_text() == "slow\n"


def test_a_stop_answers_the_last_calls_of_the_application(service, http, tmp_path):
    with service(MODEL, "-w", "1") as cluster, ThreadPoolExecutor() as threads:
        waiting = threads.submit(http.post, "/wait", b"")
        wait_until((tmp_path / "POSTs").exists)
        cluster.launcher.send_signal(signal.SIGTERM)
        wait_until(lambda: cluster.look()["cluster"]["draining"])
        assert http.get("/new").status == 503
        cluster.kill("shout-1")
        (tmp_path / "go").touch()
        assert waiting.result().text == "WAIT"
        assert cluster.launcher.wait() == 0
    assert (tmp_path / "last-call").read_text() == "BYE"


def test_the_start_needs_both_sides_and_later_only_the_application_counts(service, http, tmp_path):
    (tmp_path / "hold-import").touch()
    with closing(service(MODEL, "-w", "1")) as cluster:
        cluster.start()
        cluster.wait_for_log("ready after")
        assert http.get(READY).status == 503
        assert "ready on" not in cluster.log()
        (tmp_path / "hold-import").unlink()
        cluster.wait_for_log("ready on")
        wait_until(lambda: http.get(READY).status == 200)
        ask(cluster.name, "drain", worker="app-1")
        wait_until(lambda: http.get(READY).text == "no worker is in rotation\n")
        assert http.get("/shout").json["reason"] == "no_workers"
        with Client(cluster.address) as client:
            assert client.call("response") == [404, [], b""]
        assert "404" not in cluster.look()["totals"]["by_status"]


def test_a_reload_adds_and_removes_a_pool(service, http, tmp_path):
    (config := tmp_path / "cluster.toml").touch()
    with service("--config", str(config), "-w", "1") as cluster:
        config.write_text(f'[[pool]]\nname = "app"\nhandler = "{MODEL}"')
        assert "another name" in ask(cluster.name, "reload", begins=True)["error"]
        config.write_text(f'[[pool]]\nname = "model"\nhandler = "{MODEL}"')
        reload(cluster)
        assert http.get("/a").text == "A"
        config.write_text("")
        reload(cluster)
        wait_until(lambda: [one["name"] for one in cluster.look()["workers"]] == ["app-1"])
        assert http.get("/no/view").status == 404


def test_an_embedded_cluster_serves_both_sides(http, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with balancer.Cluster(shout, app=APP, http=http.host, workers=1) as cluster:
        assert http.get("/a").text == "A"
        assert (cluster.call("b"), cluster.call.shout("c")) == ("B", "C")
