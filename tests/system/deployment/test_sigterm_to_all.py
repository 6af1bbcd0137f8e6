"""SIGTERM to every process at once, as systemd sends it: what was accepted is answered."""

import os
import signal

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, wait_for_queue
from tests.support.ports import free_port
from tests.support.processes import is_alive, process_tree
from tests.support.waiting import PATIENCE_S, wait_until

SLOW_START = """
import os, time
from pathlib import Path
from tests.support.handlers.jobs import work

class Model:
    def setup(self):
        if os.environ["WORKER_NUMBER"] == "2":
            Path("began").touch()
            while not Path("may end").exists():
                time.sleep(0.01)

    def __call__(self, request):
        return work(request)
"""


def terminate(pids):
    for pid in pids:
        os.kill(pid, signal.SIGTERM)


@pytest.mark.parametrize("launcher_is", ["first", "last"])
def test_sigterm_to_all_processes_still_answers_every_accepted_request(launcher_is, record, gate):
    options = ("-w", "1", "--dashboard", f"127.0.0.1:{free_port()}", *LONG_TIMEOUTS)
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:
        cluster.wait_for_log("dashboard ")
        launcher = cluster.launcher.pid
        others = process_tree(launcher) - {launcher}
        accepted = [client.send({"until": gate.path, "record": record.path}) for _ in range(4)]
        record.wait_for_runs(1)
        wait_for_queue(cluster, 3)
        terminate([launcher, *others] if launcher_is == "first" else [*others, launcher])
        gate.open()
        replies = [client.reply(number) for number in accepted]
        assert [(reply.status, reply.tried) for reply in replies] == [(200, [])] * 4
        assert cluster.launcher.wait(PATIENCE_S) == 0
        assert [pid for pid in others if is_alive(pid)] == []
        assert "restarting" not in cluster.log()


def test_a_worker_that_is_still_starting_serves_what_waits(tmp_path, record, gate):
    (tmp_path / "slow_start.py").write_text(SLOW_START)
    with (
        LaunchedCluster("slow_start:Model", "-w", "2", *LONG_TIMEOUTS, cwd=tmp_path) as cluster,
        asker(cluster.address) as client,
    ):
        wait_until((tmp_path / "began").exists)
        accepted = [client.send({"until": gate.path, "record": record.path}) for _ in range(4)]
        record.wait_for_runs(1)
        wait_for_queue(cluster, 3)
        terminate(process_tree(cluster.launcher.pid))
        (tmp_path / "may end").touch()
        record.wait_for_runs(2)
        gate.open()
        assert [client.reply(number).status for number in accepted] == [200] * 4
        assert cluster.launcher.wait(PATIENCE_S) == 0
    assert len({run["pid"] for run in record.runs()}) == 2
