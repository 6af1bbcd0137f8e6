"""Workers that have served enough, or have grown too large, are replaced; nobody notices."""

import re
import time

from tests.support.clients import asker
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.stream import stream
from tests.support.processes import is_alive
from tests.support.waiting import wait_until

JOBS = "tests.support.handlers.jobs:work"

LEAK = """
import os
kept = []
def grow(request):
    kept.append(b"x" * request)
    return os.getpid()
"""

PICKY = """
import os, time
def wait_while(file):
    while os.path.exists(file):
        time.sleep(0.01)
class Picky:
    def setup(self):
        wait_while("wait")
        if os.path.exists("broken"):
            raise ValueError("no model today")
    def __call__(self, request):
        if request == "hold":
            wait_while("hold")
        return os.getpid()
"""


def test_workers_are_recycled_after_max_requests_and_no_request_is_disturbed(tmp_path):
    def served():
        return [int(n) for n in re.findall(r"replaced .* served (\d+) requests", cluster.log())]

    with LaunchedCluster(JOBS, "-w", "2", "--max-requests", "10") as cluster:
        cluster.wait_for_workers(2)
        with stream(cluster.address, tmp_path / "runs") as requests:
            wait_until(lambda: len(served()) >= 4, what="four replaced")
        requests.assert_undisturbed()
        assert set(served()) <= {8, 9, 10}
        pids = set(requests.pids)
        wait_until(lambda: sum(map(is_alive, pids)) <= 2, what="the replaced have ended")
        assert "warning" not in cluster.log()


def test_a_replaced_worker_finishes_what_it_holds(tmp_path):
    (tmp_path / "picky.py").write_text(PICKY)
    arguments = ["picky:Picky", "-w", "1", "--max-requests", "1", "--stop-grace", "10ms"]
    arguments += ["--try-timeout", "200s", "--deadline", "300s"]
    with LaunchedCluster(*arguments, cwd=tmp_path) as cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(1)
        for name in ("wait", "hold"):
            (tmp_path / name).touch()
        old = client.ask(1).body
        held = client.send("hold")  # it serves until its successor is ready
        cluster.wait_for_holder()
        (tmp_path / "wait").unlink()
        cluster.wait_for_log(f"old pid {old}): served 1 requests")
        assert client.ask(1).body != old
        time.sleep(0.2)  # a worker that was told to stop would be killed meanwhile
        (tmp_path / "hold").unlink()
        reply = client.reply(held)
        assert (reply.status, reply.body, reply.tried) == (200, old, [])
        wait_until(lambda: not is_alive(old), what="the old one has ended")


def test_a_request_that_takes_long_does_not_keep_others_from_being_replaced(tmp_path):
    with (
        LaunchedCluster(JOBS, "-w", "2", "--max-requests", "5") as cluster,
        asker(cluster.address) as ask,
    ):
        cluster.wait_for_workers(2)
        slow = ask.send({"until": str(tmp_path / "enough")}, timeout_ms=300_000)
        with stream(cluster.address, tmp_path / "runs"):
            wait_until(lambda: cluster.log().count("): served ") >= 6, what="six replaced")
        (tmp_path / "enough").touch()
        assert "hangs in" not in cluster.log()
        assert ask.reply(slow).status == 200


def test_a_worker_that_has_grown_too_large_is_replaced(tmp_path):
    (tmp_path / "leak.py").write_text(LEAK)
    arguments = ["leak:grow", "-w", "1", "--max-rss", "100MiB"]
    with LaunchedCluster(*arguments, cwd=tmp_path) as cluster, asker(cluster.address) as client:
        small = {client.ask(1_000_000).body for _ in range(5)}
        large = client.ask(110_000_000).body
        line = cluster.wait_for_log("MiB of memory are above max_rss (100.0 MiB)")
        assert f"old pid {large})" in line
        assert small == {large}, "nobody is replaced without a reason"
        assert client.ask(1).body != large


def test_a_worker_due_for_recycling_serves_on_while_its_replacement_cannot_start(tmp_path):
    (tmp_path / "picky.py").write_text(PICKY)
    arguments = ["picky:Picky", "-w", "1", "--max-requests", "1"]
    with LaunchedCluster(*arguments, cwd=tmp_path) as cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(1)
        (tmp_path / "broken").touch()
        old = client.ask(1).body
        cluster.wait_for_log("its replacement cannot start")
        wait_until(lambda: cluster.log().count("next attempt") >= 2, what="a second attempt")
        assert client.ask(1).body == old
        assert cluster.log().count("ValueError: no model today\n") == 1, "told once"
        assert cluster.worker("Picky-1")["state"] == "idle"
        (tmp_path / "broken").unlink()
        wait_until(lambda: client.ask(1).body != old, what="it is replaced")
