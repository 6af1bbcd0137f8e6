"""Kill the workers of a real cluster while a bare REQ socket waits for its answer.

The expected statuses come from the table "Kill workers" of the manual.
"""

import os
import re
import signal
from pathlib import Path
from typing import NamedTuple

from tests.support.clients import Record, plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.manual.pages import page
from tests.support.processes import is_alive
from tests.support.waiting import Gate, wait_until

STRIKES = 3


class Experiment(NamedTuple):
    workers: int
    signal: str
    order: str
    restart: str

    def __str__(self):
        return " ".join(map(str, self))

    def row_of_table(self):
        if self.signal == "TERM":
            return "any workers while it runs, with a plain `kill`"
        if self.order == "at once":
            return "all workers at once"
        if self.order == "only one":
            return "its worker, and another is left"
        if self.workers < STRIKES:
            return "its worker, which was the last"
        left = "which was the last" if self.workers == STRIKES else "and another is left"
        return f"its third worker, {left}"

    def status_in(self, row):
        text = page("balancer/docs/reference/guarantees.md").text
        [statuses] = re.findall(rf"^\| {re.escape(row)} \| (\d+).* \| (\d+).* \|$", text, re.M)
        return int(statuses[self.restart == "--no-restart"])


def play(experiment: Experiment, folder: Path):
    record, gate = Record(folder / "runs"), Gate(folder / "gate")
    options = ["-w", str(experiment.workers), experiment.restart]
    with (
        LaunchedCluster("tests.support.handlers.jobs:work", *options, *LONG_TIMEOUTS) as cluster,
        plain_client(cluster.address) as client,
    ):
        cluster.wait_for_workers(experiment.workers)
        pids = {worker["pid"] for worker in cluster.look()["workers"]}
        client.send({"record": record.path, "until": gate.path})
        record.wait_for_runs(1)
        if experiment.signal == "TERM":
            killed = _terminate(experiment, cluster, pids)
        else:
            killed = _kill_or_freeze(experiment, record, pids)
        gate.open()
        reply = client.receive()
        assert reply["status"] == experiment.status_in(experiment.row_of_table()), reply
        assert (len(record.runs()) == 1) or experiment.signal != "TERM"

        wait_until(lambda: not any(map(is_alive, killed)), what="the end of the killed workers")
        later = experiment.status_in("all workers before the request") if killed >= pids else 200
        assert client.ask({})["status"] == later
        if experiment.restart == "--no-restart":
            assert "waiting for a worker" not in cluster.log()


def _terminate(experiment, cluster, pids):
    for pid in pids:
        os.kill(pid, signal.SIGTERM)
        if experiment.order == "one by one":
            _wait_until_noticed(experiment, cluster, pid)
    for pid in pids:
        _wait_until_noticed(experiment, cluster, pid)
    return pids


def _wait_until_noticed(experiment, cluster, pid):
    # With restarts, workers are replaced in turn, so the others may wait for the busy one.
    if experiment.restart == "--no-restart":
        wait_until(lambda: pid not in [worker["pid"] for worker in cluster.look()["workers"]])


def _kill_or_freeze(experiment, record, pids):
    """Send the signals, and wait until those processes are gone. Return their pids."""
    number = signal.Signals[f"SIG{experiment.signal}"]
    killed = pids - {record.runs()[0]["pid"]} if experiment.order == "at once" else set()
    for pid in killed:
        os.kill(pid, number)
    holders = min(experiment.workers, STRIKES) if experiment.order == "one by one" else 1
    for run in range(holders):
        record.wait_for_runs(run + 1)
        os.kill(pid := record.runs()[run]["pid"], number)
        killed.add(pid)
    wait_until(lambda: not any(map(is_alive, killed)), what="the end of the killed workers")
    return killed
