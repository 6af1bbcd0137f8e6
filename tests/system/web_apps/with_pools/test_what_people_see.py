"""The status, the dashboard, the log and ``call`` describe an application and its pool as one."""

import os
import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from balancer.cli.top import header
from balancer.cli.top.state_and_keystrokes import Model
from balancer.client.command_line.addresses import other_addresses
from balancer.protocol.control import queries
from balancer.protocol.control.status_text import render
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, run_cluster_command
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import PROJECT, python_path, running
from tests.support.waiting import PATIENCE_S, wait_until

APP, MODEL = f"{__package__}.fastapi_site:app", f"{__package__}.model:shout"


def service(http, directory, *options):
    app = "--app", APP, "--http", f"127.0.0.1:{http.port}", "--concurrency", "8", "-w", "1"
    env = {"PYTHONPATH": python_path(PROJECT)}
    return LaunchedCluster(MODEL, *app, *LONG_TIMEOUTS, *options, cwd=directory, env=env)


@contextmanager
def endless_stream(http):
    with http.connect() as connection:
        connection.sendall(b"GET /endless HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert connection.recv(12) == b"HTTP/1.1 200"
        yield


def test_figures_errors_and_the_address_are_those_of_the_service(tmp_path, monkeypatch):
    http, board = HttpClient(free_port()), HttpClient(free_port())
    url = f"http://127.0.0.1:{http.port}"
    with service(http, tmp_path, "--dashboard", f"127.0.0.1:{board.port}") as cluster:
        assert http.get("/twice").json == ["A", "B"]
        assert http.get("/later").status == 404
        cluster.wait_for_log("ZeroDivisionError")
        assert http.get("/raise").text == "sorry"
        cluster.wait_for_log("KeyError: 'in the view'")
        verdicts = re.findall("' (failed.*?):", cluster.log())
        assert verdicts == [
            "failed after its response",
            "failed",
        ]

        queries.ask(cluster.name, "drain", PATIENCE_S, worker="shout-1")
        wait_until(lambda: cluster.worker("shout-1")["state"] == "drained")
        assert http.get("/refused-call").text == "sorry"
        status = wait_until(lambda: (one := cluster.look())["totals"] and one)
        addresses = f"s  {url}  dashboard http://127.0.0.1:{board.port}/"
        assert render(status).splitlines()[0].endswith(addresses)
        assert "HTTP requests (200: 1, 404: 1, 503: 2)" in render(status)
        assert "calls (200: 2, 503: 1)" in render(status)
        assert sum(status["totals"]["calls"]["latency"]["counts"].values()) == 3

        top = Model(cluster.name, 1.0)
        top.status = status
        assert url in header.title(top, 200, 0.0).plain
        figures = header.figures(top, 200)[0].plain
        assert "answers  200 1  404 1  503 2   calls  200 2  503 1" in figures
        wait_until(lambda: "calls" in board.get("/status.json").json.get("totals", {}))
        assert board.get("/status.json").json["cluster"]["app_url"] == url

        fix = f"for the cluster {cluster.name!r}, write --connect {cluster.address}"
        call = run_cluster_command("call", "--connect", f"ipc://{tmp_path}/nobody", "a")
        env = {**os.environ, "CLUSTER_NAME": cluster.name}
        with running(call, env=env, stderr=subprocess.PIPE, text=True) as process:
            assert process.stderr.readline() == f"No cluster answers yet: {fix}\n"
        monkeypatch.delenv("CLUSTER_NAME", raising=False)
        monkeypatch.setattr(f"{other_addresses.__module__}.running_names", lambda: [cluster.name])
        assert list(other_addresses(["ipc://nobody"])) == [fix]
        assert list(other_addresses([cluster.address])) == []


def test_the_log_tells_what_a_dead_balancer_and_a_stop_have_cut_off(tmp_path):
    http = HttpClient(free_port())
    limits = "--drain-timeout", "1s", "--stop-grace", "1s"
    with ThreadPoolExecutor() as threads, service(http, tmp_path, *limits) as up:

        def hanging_post(name):
            post = threads.submit(http.post, f"/hang/{name}", b"")
            wait_until((tmp_path / name).exists)
            return post

        posts = {name: hanging_post(name) for name in ("a", "b")}
        with endless_stream(http):
            os.kill(up.look()["cluster"]["balancer_pid"], signal.SIGKILL)
            up.wait_for_log("GET '/endless' was lost with the balancer: its response was cut off")
        for name, post in posts.items():
            assert post.result().status == 503
            up.wait_for_log(f"POST '/hang/{name}' was lost with the balancer: the client got a 503")

        up.wait_for_workers(2)
        hanging_post("c")
        with endless_stream(http):
            up.launcher.terminate()
            up.wait_for_log("cut off 2 open responses: raise drain_timeout")
            assert up.launcher.wait() == 0
    assert up.log().count("drain_timeout") == 1
    assert up.log().count("lost with the balancer") == 3
