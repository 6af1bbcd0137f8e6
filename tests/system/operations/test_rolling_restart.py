"""SIGHUP: every worker is replaced, one at a time, whatever else happens meanwhile."""

import os
import re
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clients import asker
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.stream import stream
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until

WORKERS = 2
SLOW_START = """
import os, pathlib, time
class Slow:
    def setup(self):
        pathlib.Path(f"started-{os.getpid()}").touch()
        wait = pathlib.Path("wait")
        while wait.exists() and not pathlib.Path(f"go-{os.getpid()}").exists():
            time.sleep(0.01)
        if pathlib.Path("broken").exists():
            raise ValueError("no model today")
    def __call__(self, request):
        while os.path.exists("hold"):
            time.sleep(0.01)
        return os.getpid()
"""


def pids(cluster: LaunchedCluster) -> dict[str, int]:
    return {worker["name"]: worker["pid"] for worker in cluster.look()["workers"]}


def hang_up(cluster: LaunchedCluster) -> None:
    os.kill(cluster.launcher.pid, signal.SIGHUP)


def test_sighup_replaces_every_worker_and_no_request_is_disturbed(tmp_path):
    with LaunchedCluster("tests.support.handlers.jobs:work", "-w", str(WORKERS)) as cluster:
        cluster.wait_for_workers(WORKERS)
        before = set(pids(cluster).values())
        with stream(cluster.address, tmp_path / "runs") as requests:
            wait_until(lambda: set(requests.pids) == before)
            for number in (1, 2):
                hang_up(cluster)
                wait_until(lambda n=number: cluster.log().count("reloaded: 2 workers") == n)
        requests.assert_undisturbed()
        assert not before & set(pids(cluster).values())
        assert cluster.log().count("replaced after") == 2 * WORKERS
        wait_until(lambda: not any(map(is_alive, before)), what="the old ones have ended")
        assert [worker["restarts"] for worker in cluster.look()["workers"]] == [0] * WORKERS


@pytest.fixture
def slow(tmp_path: Path) -> Iterator[LaunchedCluster]:
    """Its workers start when a file called ``wait`` is gone, and fail if one called ``broken`` is
    there."""
    (tmp_path / "slow.py").write_text(SLOW_START)
    (tmp_path / "cluster.toml").touch()
    arguments = ["slow:Slow", "-w", "2", "--config", "cluster.toml"]
    with LaunchedCluster(*arguments, cwd=tmp_path) as cluster:
        cluster.wait_for_workers(2)
        (tmp_path / "wait").touch()
        yield cluster


def started(directory: Path) -> set[int]:
    return {int(path.name.partition("-")[2]) for path in directory.glob("started-*")}


def begin(cluster: LaunchedCluster, directory: Path) -> int:
    """Hang up and wait for the first new process, which waits in its turn; its pid."""
    before = started(directory)
    hang_up(cluster)
    wait_until(lambda: started(directory) - before, what="a process gets ready")
    (pid,) = started(directory) - before
    return pid


def test_a_second_sighup_restarts_the_reload_with_the_newest_configuration(slow, tmp_path):
    first = begin(slow, tmp_path)
    (tmp_path / f"go-{first}").touch()
    slow.wait_for_log("Slow-1      replaced after")
    (tmp_path / "cluster.toml").write_text("queue_limit = 7")
    hang_up(slow)
    wait_until(lambda: slow.look()["queue"]["limit"] == 7, what="the second reload has begun")
    (tmp_path / "wait").unlink()
    slow.wait_for_log("reloaded: 2 workers")
    assert pids(slow)["Slow-1"] != first
    slow.wait_for_workers(2)
    assert slow.log().count("reloaded: ") == 1


def test_sigterm_during_a_reload_stops_the_cluster_and_the_new_process(slow, tmp_path):
    successor = begin(slow, tmp_path)
    slow.launcher.send_signal(signal.SIGTERM)
    assert slow.launcher.wait(PATIENCE_S) == 0
    assert "reloaded: " not in slow.log()
    assert not is_alive(successor)


def test_a_reload_survives_the_death_of_the_balancer(slow, tmp_path):
    before = set(pids(slow).values())
    begin(slow, tmp_path)
    os.kill(slow.look()["cluster"]["balancer_pid"], signal.SIGKILL)
    slow.wait_for_log("reconnected to the balancer")
    (tmp_path / "wait").unlink()
    slow.wait_for_log("reloaded: 2 workers")
    assert not before & set(pids(slow).values())
    slow.wait_for_workers(2)


def test_a_worker_that_dies_during_a_reload_is_followed_by_its_successor(slow, tmp_path):
    successor = begin(slow, tmp_path)
    old = slow.kill("Slow-1")
    slow.wait_for_log(f"(pid {old}); its replacement is already starting")
    (tmp_path / "wait").unlink()
    slow.wait_for_log("reloaded: 2 workers")
    assert pids(slow)["Slow-1"] == successor
    slow.wait_for_workers(2)


def test_a_reload_stops_at_a_process_that_cannot_start(slow, tmp_path):
    before = pids(slow)
    (tmp_path / "broken").touch()
    (tmp_path / "wait").unlink()
    hang_up(slow)
    line = slow.wait_for_log("reload stopped at Slow-1")
    assert "ValueError: no model today" in line
    with asker(slow.address) as client:
        (tmp_path / "hold").touch()
        numbers = [client.send(1), client.send(1)]
        wait_until(lambda: {worker["state"] for worker in slow.look()["workers"]} == {"busy"})
        (tmp_path / "hold").unlink()
        assert {client.reply(number).body for number in numbers} == set(before.values())
    assert pids(slow) == before
    assert slow.log().count("ValueError: no model today") == 2, "the traceback, and the line"
    assert {worker["state"] for worker in slow.look()["workers"]} == {"idle"}


def test_a_reload_stops_at_a_process_that_does_not_become_ready(slow, tmp_path):
    before = pids(slow)
    # The import that comes first has the same limit, and a slow machine may need a longer one.
    for refusals, seconds in enumerate((1, 4, 16, 32)):
        (tmp_path / "cluster.toml").write_text(f'startup_timeout = "{seconds}s"')
        hang_up(slow)
        wait_until(lambda n=refusals: len(re.findall("reload (refused|stopped)", slow.log())) > n)
        if "reload stopped" in slow.log():
            break
    line = slow.wait_for_log("reload stopped at Slow-1")
    successors = started(tmp_path) - set(before.values())
    assert len(successors) <= 1, "one at a time"
    assert f"not ready within startup_timeout ({seconds} s)" in line
    assert pids(slow) == before
    assert not any(map(is_alive, successors))


def test_a_reload_stops_and_the_slot_restarts_if_the_old_and_the_new_process_both_die(
    slow, tmp_path
):
    """Nobody is left in the slot: its own process is started again."""
    successor = begin(slow, tmp_path)
    old = slow.kill("Slow-1")
    slow.wait_for_log("its replacement is already starting")
    os.kill(successor, signal.SIGKILL)
    slow.wait_for_log("reload stopped at Slow-1")
    (tmp_path / "wait").unlink()
    slow.wait_for_workers(2)
    assert pids(slow)["Slow-1"] not in (old, successor)
