"""A deploy that changes a view and its model fails no request, even if the model cannot start."""

from functools import partial

import pytest

from balancer.protocol.control import queries
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.steady_callers import steady_callers

ask = partial(queries.ask, timeout_s=PATIENCE_S)

MODEL = """
import os, time

class Model:
    def setup(self):
        while os.path.exists("loading"):
            time.sleep(0.02)
        assert {can_start}, "no weights"

    def __call__(self, version_of_view):
        assert version_of_view <= {version}, "the view is newer than the model"
        return version_of_view
"""
WEB = """
import os
from fastapi import FastAPI
from balancer import AsyncClient

app = FastAPI()
client = AsyncClient(os.environ["CLUSTER_BIND"])

@app.api_route("/", methods=["GET", "POST"])
async def view():
    return await client.call({version})
"""


def install(folder, version, can_start=True):
    (folder / "model.py").write_text(MODEL.format(version=version, can_start=can_start))
    (folder / "web.py").write_text(WEB.format(version=version))


def begin(cluster, command):
    """Begin a deploy, and return a function that asks for its state."""
    if command == "reload":
        ask(cluster.name, "reload", begins=True)
        return lambda: ask(cluster.name, "reload", begins=False)
    since = ask(cluster.name, "restart_older", worker=None, since=None)["since"]
    return lambda: ask(cluster.name, "restart_older", worker=None, since=since)


def error_of_deploy(cluster, command, folder):
    """Deploy a model that loads until the log says that the application waits for it."""
    waits = cluster.log().count("will be replaced only after")
    (folder / "loading").touch()
    state = begin(cluster, command)
    wait_until(lambda: cluster.log().count("will be replaced only after") > waits)
    (folder / "loading").unlink()
    wait_until(lambda: state().get("done", True))
    return state().get("error", "")


@pytest.mark.gate_takes_every(2)
@pytest.mark.parametrize(("command", "options"), [("reload", []), ("restart", ["--preload"])])
def test_a_failed_deploy_and_its_repair_fail_no_request(command, options, tmp_path):
    def send(method, _):
        return http.request(method, "/").status

    http = HttpClient(free_port())
    app = "--app", "web:app", "--http", f"127.0.0.1:{http.port}", "-w", "1"
    install(tmp_path, 1)
    with LaunchedCluster("model:Model", *app, *LONG_TIMEOUTS, *options, cwd=tmp_path) as cluster:
        cluster.wait_for_workers(2)
        with steady_callers(send, 2) as outcomes:
            install(tmp_path, 22, can_start=False)
            assert "no weights" in error_of_deploy(cluster, command, tmp_path)
            assert http.get("/").text == "1"
            install(tmp_path, 3333)
            assert not error_of_deploy(cluster, command, tmp_path)
            assert http.get("/").text == "3333"
    assert {status for _, _, status in outcomes} == {200}
