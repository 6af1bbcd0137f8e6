"""An application from Python, on another machine and with ``--reload``; its lifespan and tasks."""

import http.client
import subprocess
from contextlib import closing

import pytest

import balancer
from balancer.config.loading import from_options
from balancer.worker.arguments import parse_arguments
from tests.support.cluster import LONG_TIMEOUTS, command_here, run_cluster_command
from tests.support.http import HttpClient
from tests.support.ports import free_address, free_port
from tests.support.processes import PROJECT
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.support.web.gateway import gateway
from tests.support.web.servers import cluster

FASTAPI = "tests.system.web_apps.fastapi_app:app"
FACTORY = """
def make(settings=None):
    def app(environ, start_response):
        start_response("200 OK", [])
        return [b"%s"]
    return app
"""


def test_a_program_starts_a_cluster_for_an_application():
    client = HttpClient(free_port())
    with balancer.Cluster(
        app="tests.support.handlers.bare_apps:asgi", http=client.host, workers=1
    ) as own:
        assert client.post("/", b"abc").json["size"] == 3
        with pytest.raises(balancer.BadRequest, match="send an HTTP request"):
            own.call("hello")


def test_a_worker_with_a_key_serves_an_application(tmp_path):
    app, address, key = "tests.support.handlers.bare_apps:wsgi", free_address(), tmp_path / "key"
    key.write_text(command_here("key").stdout)
    key.chmod(0o600)
    config = tmp_path / "cluster.toml"
    pool = f'[[pool]]\nname = "far"\nendpoints = ["{address}"]\n'
    config.write_text(f'app = "{app}"\nkey = "{key}"\n{pool}')
    command = run_cluster_command("worker", "--app", app, "--bind", address, "--key", str(key))
    with subprocess.Popen(command, cwd=PROJECT) as worker:
        try:
            options = "--config", str(config), "--revive-grace", f"{NEVER_S}s", *LONG_TIMEOUTS
            with gateway(*options, workers=1) as server:
                assert server.get(f"/dies-once?{tmp_path}/runs").status == 200
                assert server.get("/large/20000000").body == b"x" * 20_000_000
        finally:
            worker.terminate()


def test_a_worker_has_the_stop_grace_of_a_cluster_or_its_own():
    def stop_grace_s(*words):
        return parse_arguments(["--app", "main:app", "--check", *words]).stop_grace

    assert stop_grace_s() == from_options([], {"app": "main:app"}).stop_grace_s
    assert stop_grace_s("--stop-grace", "2m") == 120


def test_a_saved_factory_is_loaded_again(tmp_path):
    (tmp_path / "shop.py").write_text(FACTORY % "old")
    with cluster("shop:make()", "--reload", workers=1, cwd=tmp_path) as server:
        server.cluster.wait_for_log("reload on save")
        assert server.get("/").text == "old"
        (tmp_path / "shop.py").write_text(FACTORY % "newer")
        wait_until(lambda: server.get("/").text == "newer")


def test_a_background_task_runs_after_its_response_and_before_the_shutdown(tmp_path):
    steps, gate = tmp_path / "steps", tmp_path / "gate"
    with cluster(FASTAPI, *LONG_TIMEOUTS, workers=1, env={"LIFESPAN_FILE": str(steps)}) as server:
        assert server.post(f"/later?gate={gate}", b"").status == 200
        server.cluster.launcher.terminate()
        server.cluster.wait_for_log("draining")
        gate.touch()
        server.cluster.launcher.wait(PATIENCE_S)
    assert steps.read_text().split() == ["startup", "task", "shutdown"]


def test_a_quiet_stream_of_events_ends_when_its_client_leaves(tmp_path):
    log = tmp_path / "gate.log"
    with cluster(FASTAPI, *LONG_TIMEOUTS, workers=1) as server:
        pid = server.cluster.worker("app-1")["pid"]
        with closing(http.client.HTTPConnection("127.0.0.1", server.port, PATIENCE_S)) as client:
            client.request("GET", f"/events?gate={tmp_path}/gate")
            with client.getresponse() as response:
                assert response.readline().decode() == "data: Grüße\n"
        wait_until(log.exists, what="the end of the generator")
        assert server.get("/items/cup").status == 200
        assert server.cluster.worker("app-1")["pid"] == pid
    assert "Traceback" not in server.cluster.log()


def test_a_worker_that_was_started_without_app_is_named_as_the_cause(tmp_path):
    address, config = free_address(), tmp_path / "cluster.toml"
    config.write_text(f'app = "main:app"\n[[pool]]\nendpoints = ["{address}"]\n')
    command = run_cluster_command("worker", "workers.demo:echo", "--bind", address)
    with subprocess.Popen(command, cwd=PROJECT) as worker:
        try:
            with gateway("--config", str(config), workers=1) as server:
                assert "start it with --app" in server.get("/").json["error"]
        finally:
            worker.terminate()
