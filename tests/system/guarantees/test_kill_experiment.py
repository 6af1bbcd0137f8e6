"""However the workers are killed, a bare REQ socket sees a failover and then the 503."""

import os
import signal
from itertools import combinations, product

import pytest

from tests.support.clients import Record, asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.clusters.kill_experiment import Experiment, play
from tests.support.clusters.steps import worker_pids
from tests.support.processes import is_stopped
from tests.support.waiting import wait_until

WORK = "tests.support.handlers.jobs:work"
ROWS = [
    Experiment(1, "KILL", "one by one", "--restart"),
    Experiment(1, "TERM", "at once", "--no-restart"),
    Experiment(1, "STOP", "one by one", "--no-restart"),
    Experiment(2, "KILL", "at once", "--no-restart"),
    Experiment(2, "TERM", "one by one", "--restart"),
    Experiment(2, "STOP", "one by one", "--restart"),
    Experiment(3, "KILL", "one by one", "--no-restart"),
    Experiment(3, "TERM", "at once", "--restart"),
    Experiment(3, "STOP", "at once", "--no-restart"),
    Experiment(4, "KILL", "one by one", "--no-restart"),
    Experiment(4, "KILL", "at once", "--restart"),
    Experiment(4, "TERM", "one by one", "--no-restart"),
    Experiment(4, "STOP", "at once", "--restart"),
]


def test_the_rows_cover_each_pair_of_values():
    for first, second in combinations(zip(*ROWS, strict=True), 2):
        assert set(zip(first, second, strict=True)) == set(product(first, second))


@pytest.mark.parametrize("experiment", [row for row in ROWS if row.signal != "STOP"], ids=str)
def test_the_answer_after_kills_is_that_of_the_manual(experiment, tmp_path):
    play(experiment, tmp_path)


@pytest.mark.real_limits
@pytest.mark.parametrize("experiment", [row for row in ROWS if row.signal == "STOP"], ids=str)
def test_the_answer_after_freezes_is_that_of_the_manual(experiment, tmp_path):
    play(experiment, tmp_path)


def test_a_worker_that_dies_before_it_answers_the_ping_is_no_strike(gate, tmp_path):
    record = Record(tmp_path / "runs")
    options = ["-w", "4", "--no-restart", *LONG_TIMEOUTS]
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(4)
        number = client.send({"record": record.path, "until": gate.path})
        record.wait_for_runs(1)
        for pid in (pids := worker_pids(cluster).values()):
            os.kill(pid, signal.SIGSTOP)
        wait_until(lambda: all(map(is_stopped, pids)))
        gate.open()
        holder = ""
        for its_signal in (signal.SIGKILL, signal.SIGKILL, signal.SIGKILL, signal.SIGCONT):
            holder = cluster.wait_for_holder(but=holder)["name"]
            cluster.kill(holder, its_signal)
        reply = client.reply(number)
    assert (reply.status, len(record.runs())) == (200, 2)
    assert [why for _, why in reply.tried] == ["died", "undelivered", "undelivered"]


@pytest.mark.parametrize("command", [["ready", "work-1"], ["reload"]], ids=" ".join)
def test_after_a_plain_kill_without_restarts_the_slot_is_as_after_kill_9(command, gate):
    options = ["-w", "1", "--no-restart", *LONG_TIMEOUTS]
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:
        number = client.send({"until": gate.path})
        cluster.kill(cluster.wait_for_holder()["name"], signal.SIGTERM)
        assert "got SIGTERM" in cluster.wait_for_log("not restarted (--no-restart)")
        assert client.ask({}).status == 503
        assert cluster.worker("work-1")["state"] == "draining"
        gate.open()
        assert client.reply(number).status == 200
        wait_until(lambda: cluster.worker("work-1")["state"] == "down")
        assert command_here(*command, "--name", cluster.name).returncode == 0
        cluster.wait_for_workers(1)
        assert client.ask({}).status == 200


def test_sigterm_to_all_processes_without_restarts_still_answers_the_queue(gate):
    options = ["-w", "1", "--no-restart", *LONG_TIMEOUTS]
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:
        numbers = [client.send({"until": gate.path, "sleep_s": 0.5}) for _ in range(3)]
        wait_until(lambda: cluster.look()["queue"]["length"] == 2)
        for pid in (cluster.launcher.pid, cluster.worker("work-1")["pid"]):
            os.kill(pid, signal.SIGTERM)
        gate.open()
        assert [client.reply(number).status for number in numbers] == [200] * 3
