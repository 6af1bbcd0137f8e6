"""The real MiniLM behind FastAPI loses no request through kills, a reload, a scale and a restart.

It needs sentence-transformers, FastAPI and the model hub. ``-n0 -s`` shows the counts.
"""

from collections import Counter

import pytest

from balancer.protocol.control.queries import ask
from tests.support.cluster import command_here
from tests.support.processes import PROJECT, python_path
from tests.support.waiting import wait_until
from tests.support.web.embedding_service import API_KEY, LOGIN, MODEL_WORKERS, OPTIONS, save_files
from tests.support.web.gateway import gateway
from tests.support.web.steady_callers import steady_callers

APP = "--app", f"{__package__}.counted_views:app", "--preload"
"""Without preload, each new worker would import PyTorch under load."""


def kill_and_wait(cluster, name):
    wait_until(lambda: cluster.worker(name)["state"] == "busy")
    killed = cluster.kill(name)
    wait_until(lambda: cluster.worker(name)["pid"] not in (killed, None))
    cluster.wait_for_workers(4)


def replace_all_workers(cluster, *command):
    before = {one["pid"] for one in cluster.look()["workers"]}
    result = command_here(*command, "--name", cluster.name)
    assert result.returncode == 0, result
    wait_until(lambda: before.isdisjoint(one["pid"] for one in cluster.look()["workers"]))


@pytest.mark.real_limits
def test_no_request_is_lost_and_no_post_runs_twice(tmp_path):
    def send(method, text):
        answer = server.request(method, f"/{text}", {"Authorization": LOGIN})
        return len(answer.json["data"][0]["embedding"]) if answer.status == 200 else answer.text

    save_files(tmp_path)
    env = {"API_KEY": API_KEY, "PYTHONPATH": python_path(PROJECT)}
    with (
        gateway(*OPTIONS, *APP, workers=4, cwd=tmp_path, env=env) as server,
        steady_callers(send, 16) as outcomes,
    ):
        for name in MODEL_WORKERS:
            kill_and_wait(server.cluster, name)
        replace_all_workers(server.cluster, "reload")
        assert ask(server.cluster.name, "scale", pool="Embed", workers=1)["changed"]
        replace_all_workers(server.cluster, "restart", "--wait")
        outcomes.wait_for_more()
        print(server.totals())
    answers = Counter((method, answer) for method, _, answer in outcomes)
    runs = (tmp_path / "POSTs").read_text().split()
    print(f"{answers}, {len(runs)} runs of a POST's view")
    assert set(answers) == {("GET", 384), ("POST", 384)}
    assert sorted(runs) == sorted(text for method, text, _ in outcomes if method == "POST")
