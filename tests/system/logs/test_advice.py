"""The log names a fix once, and the program works when the user follows the advice."""

import pytest

from tests.support.clients import asker, plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster

DOWNLOAD = """
import os, time
while not os.path.exists("weights"):
    time.sleep(0.02)
def work(request):
    return 1
"""
DATABASE = """
from pathlib import Path
from balancer import BadRequest, Retry, replace_worker
connection = Path("server").read_text()
def work(number):
    if number < 0:
        raise BadRequest("negative")
    if connection != Path("server").read_text():
        raise ConnectionError("closed")
    return 1 / number
def advised(number):
    try:
        return work(number)
    except ConnectionError as error:
        replace_worker(error)
        raise Retry from error
"""
BATCHES = """
import os, time
class Slow:
    def batch(self, requests):
        time.sleep(600 if len(requests) > 2 else 0)
        return requests
class Large:
    def batch(self, requests):
        return os.kill(os.getpid(), 9) if len(requests) > 2 else requests
"""
LOCK = """
import fcntl
lock = open("lock", "w")
fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
def work(request):
    return 1
"""


def save(folder, code):
    (folder / "next").write_text(code)
    (folder / "next").replace(folder / "jobs.py")


def serving(folder, handler, *options, workers=1):
    return LaunchedCluster(f"jobs:{handler}", "-w", str(workers), *options, cwd=folder)


def statuses(cluster, requests):
    with plain_client(cluster.address) as client:
        return {client.ask(request)["status"] for request in requests}


@pytest.mark.real_limits
@pytest.mark.gate_takes_every(2)
@pytest.mark.parametrize("options", [(), ("--preload",)])
def test_a_slow_start_names_its_limit_before_the_kill(tmp_path, options):
    save(tmp_path, DOWNLOAD)
    cluster = serving(tmp_path, "work", "--startup-timeout", "1s", *options, workers=2)
    cluster.start()
    try:
        cluster.wait_for_log("not ready within")
        assert cluster.log().count("still loading") == 1
        assert "0.75 s unless it is ready; raise --startup-timeout" in cluster.log()
    finally:
        cluster.close()
    cluster = serving(tmp_path, "work", "--startup-timeout", "8s", *options)
    cluster.start()
    try:
        cluster.wait_for_log("still loading")  # the first limit has passed by now
        (tmp_path / "weights").touch()
        cluster.wait_for_log("ready after")
        assert statuses(cluster, [1]) == {200}
        assert "not ready within" not in cluster.log()
    finally:
        cluster.close()


@pytest.mark.gate_takes_every(2)
@pytest.mark.parametrize("options", [(), ("--concurrency", "4")])
def test_a_pool_that_only_raises_gets_the_recipe(tmp_path, options):
    save(tmp_path, DATABASE)
    (tmp_path / "server").write_text("first")
    with serving(tmp_path, "work", *LONG_TIMEOUTS, *options) as cluster:
        assert statuses(cluster, [0, 0, 1] * 12 + [-1] * 25) == {200, 400, 500}
        cluster.look()
        assert "replace_worker" not in cluster.log()
        (tmp_path / "server").write_text("second")
        assert statuses(cluster, [1] * 45) == {500}
        assert "raise Retry" in cluster.wait_for_log("replace_worker")
        assert cluster.log().count("replace_worker") == 1
    with serving(tmp_path, "advised", *LONG_TIMEOUTS, *options) as cluster:
        cluster.wait_for_workers(1)
        (tmp_path / "server").write_text("third")
        assert statuses(cluster, [1] * 3) == {200}


@pytest.mark.short_limit
@pytest.mark.gate_takes_every(2)
@pytest.mark.parametrize(("handler", "trouble"), [("Slow", "timed out"), ("Large", "memory")])
def test_a_failed_batch_names_its_size_and_the_option(tmp_path, handler, trouble):
    save(tmp_path, BATCHES)
    options = handler, "--try-timeout", "2s", "--batch-wait", "700ms", "--batch-max"
    with serving(tmp_path, *options, "4") as cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(1)
        client.ask_at_once(4, 1)
        assert trouble in cluster.wait_for_log("a batch of 4 requests")
        assert cluster.log().count("lower --batch-max") == 1
    with serving(tmp_path, *options, "2") as cluster, asker(cluster.address) as client:
        assert [reply.status for reply in client.ask_at_once(4, 1)] == [200] * 4
        assert "--batch-max" not in cluster.log()


def test_a_save_that_fails_on_a_lock_names_stop_first(tmp_path):
    save(tmp_path, LOCK)
    options = "work", "--reload", *LONG_TIMEOUTS
    with serving(tmp_path, *options) as cluster:
        cluster.wait_for_workers(1)
        cluster.wait_for_log("watching")
        save(tmp_path, "{}['port']")
        cluster.wait_for_log("KeyError")
        save(tmp_path, LOCK)
        cluster.wait_for_log("BlockingIOError")
        cluster.wait_for_log("--stop-first")
        assert cluster.log().index("BlockingIOError") < cluster.log().index("--stop-first")
    with serving(tmp_path, *options, "--stop-first") as cluster:
        cluster.wait_for_workers(1)
        cluster.wait_for_log("watching")
        save(tmp_path, LOCK.replace("return 1", "return 1 / request"))
        cluster.wait_for_log("reloaded")
        assert (statuses(cluster, [1]), statuses(cluster, [0])) == ({200}, {500})
