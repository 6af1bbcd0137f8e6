"""What the log, ``trace`` and an error say is what has happened."""

import json
import math
import re
import signal
from contextlib import closing, contextmanager

import pytest

from balancer import Client
from balancer.system.process.process_state import is_frozen
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here, run_cluster_command
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.processes import running
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.support.web.gateway import gateway

JOBS = "tests.system.monitoring.report_jobs:Jobs"
ENDLESS = "tests.system.monitoring.ending_jobs:work"
LINES = {"Accept": "application/x-ndjson"}


@pytest.mark.parametrize(
    ("path", "value", "headers", "cause"),
    [
        ("/tuple_key", 1, {}, "as JSON"),
        ("/chunks", 0, LINES, "as JSON"),
        ("/chunks", 2, LINES, "as JSON"),
        ("/text", 1, {}, "charset"),
    ],
)
def test_an_answer_that_the_gateway_cannot_send_is_counted_and_logged(path, value, headers, cause):
    with gateway(JOBS, "-w1", workers=1) as http:
        for _ in range(3):
            answer = http.post_until_cut(path, value, X_Request_Id="id-7", **headers)
            assert "cannot be written" in answer.text
        wait_until(lambda: http.cluster.look()["http_errors"] == {"500": 3})
        line = http.cluster.wait_for_log("was replaced by error 500")
    assert all(part in line for part in (f"'{path}'", "Jobs-1", "'id-7'", cause))
    assert http.cluster.log().count("was replaced by error 500") == 1
    assert "private" not in http.cluster.log()


@pytest.mark.parametrize("options", [(), ("--concurrency", "2")])
def test_a_result_with_nan_counts_as_one_500_and_has_its_id(options):
    with gateway(JOBS, "-w1", "--access-log", "--hide-errors", *options, workers=1) as http:
        answers = [http.post("/number", text) for text in ("nan", "-nan", "inf", "-inf")]
        answers += [http.post("/number", "nan", **LINES), http.post("/chunks", 1)]
        assert http.post("/number", "1.0").status == http.post("/like_nan", 1).status == 200
        for answer in answers:
            assert (answer.status, answer.json["reason"]) == (500, "not_json")
            assert "a private key" in answer.json["error"]
            assert answer.headers["x-request-id"] == answer.json["request"]
        words = "trace", answers[0].json["request"], "--json", "--name", http.cluster.name
        trace = wait_until(lambda: command_here(*words).stdout)  # the balancer may answer late
        assert [one["status"] for one in json.loads(trace)] == [500]
        assert http.totals()["by_status"] == {"200": 2, "500": 6}
        # The gateway reports its counts in order, so this one comes after any 500.
        assert http.get("/nowhere").status == 404
        wait_until(lambda: "404" in http.cluster.look()["http_errors"])
        assert http.cluster.look()["http_errors"] == {"404": 1}
        with Client(http.cluster.address, timeout=NEVER_S) as client:
            assert client.send("inf", route="number").body == {"a private key": [1.5, math.inf]}
    assert "private" not in http.cluster.log() + trace


def test_trace_has_the_route_of_a_refused_an_open_and_a_cancelled_request():
    with (
        LaunchedCluster(JOBS, "-w1", *LONG_TIMEOUTS) as cluster,
        Client(cluster.address, timeout=NEVER_S) as client,
    ):

        def trace(*words):
            printed = command_here("trace", *words, "--json", "--name", cluster.name).stdout
            return [(one["state"], one["route"]) for one in json.loads(printed)]

        assert trace(client.send(1, route="crash", once=True).request) == [("refused", "crash")]
        assert trace(client.send(1, route="other").request) == [("refused", "other")]
        call = client.submit(1, route="hang")
        name = wait_until(lambda: cluster.look()["workers"][0]["request"])
        assert trace(name) == [("open", "hang")]
        call.cancel()
        wait_until(lambda: trace(name) == [("cancelled", "hang")])


def test_a_request_that_did_not_reach_its_worker_was_not_held_by_it():
    with (
        LaunchedCluster("workers.demo:echo", "-w1", *LONG_TIMEOUTS) as cluster,
        Client(cluster.address, timeout=NEVER_S) as client,
    ):
        pid = cluster.kill("echo-1", signal.SIGSTOP)
        wait_until(lambda: is_frozen(pid))
        call = client.submit(1)
        cluster.wait_for_holder()
        cluster.kill("echo-1")
        assert call.result() == 1
        cluster.wait_for_log("answered 200")
        assert "held request" not in cluster.wait_for_log("killed by SIGKILL")
        assert "was not reached" in cluster.log()


@contextmanager
def endless_template(folder, timeout):
    (folder / "endless import").touch()
    options = "-w1", "--preload", f"--startup-timeout={timeout}"
    with closing(LaunchedCluster(ENDLESS, *options, env={"ENDING_FOLDER": str(folder)})) as cluster:
        cluster.start()
        yield cluster


@pytest.mark.real_limits
def test_a_cluster_that_fails_for_a_slow_template_shows_its_stack(tmp_path):
    with endless_template(tmp_path, "2s") as cluster:
        assert cluster.launcher.wait(PATIENCE_S) != 0
        assert 'ending_jobs.py", line' in cluster.log()


@pytest.mark.real_limits
@pytest.mark.exhaustive
def test_a_slow_template_shows_its_stack_and_the_pool_keeps_preload(tmp_path):
    with endless_template(tmp_path, "30s") as cluster:
        cluster.wait_for_log("could not be forked from the process that preloads the handler")
        cluster.wait_for_log('ending_jobs.py", line')
        (tmp_path / "endless import").unlink()
        cluster.wait_for_log("has loaded")
        assert "is not used" not in cluster.log()


@pytest.mark.short_limit
def test_a_504_says_that_no_worker_is_up(tmp_path):
    with endless_template(tmp_path, "10m") as cluster, Client(cluster.address) as client:
        wait_until(lambda: command_here("status", "--name", cluster.name).returncode == 0)
        assert "no worker is up" in client.send(1, timeout=2).error


@pytest.mark.short_limit
def test_a_remote_worker_that_is_not_ready_in_time_shows_its_stack(tmp_path, monkeypatch):
    monkeypatch.setenv("ENDING_FOLDER", str(tmp_path))
    (tmp_path / "gate").touch()
    with (
        Worker(tmp_path, ENDLESS) as worker,
        cluster_for(tmp_path, worker.address, "--startup-timeout=3s") as cluster,
    ):
        wait_for_links(cluster, 1)
        assert cluster.client.call("nothing") == "done"
        (tmp_path / "endless import").touch()
        cluster.client.send("SIGKILL", once=True)
        worker.wait_for_log("not ready within startup_timeout")
        wait_until(lambda: re.search(r'ending_jobs.py", line \d+ in <module>', worker.log()))


def test_a_worker_that_dies_in_a_drain_has_not_finished_its_request(tmp_path):
    with (
        LaunchedCluster(
            ENDLESS, "-w1", *LONG_TIMEOUTS, env={"ENDING_FOLDER": str(tmp_path)}
        ) as cluster,
        Client(cluster.address, timeout=NEVER_S) as client,
    ):
        client.submit("SIGKILL", once=True)
        name = cluster.wait_for_holder()["name"]
        with running(run_cluster_command("drain", name, "--name", cluster.name)):
            wait_until(lambda: cluster.worker(name)["state"] == "draining")
            (tmp_path / "gate").touch()
            assert "finished" not in cluster.wait_for_log("drained:")
