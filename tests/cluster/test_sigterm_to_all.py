"""SIGTERM to every process at once, as systemd sends it: what was accepted is answered."""

import os
import signal
from pathlib import Path

import pytest

from tests.support.clients import Record, asker
from tests.support.cluster import Cluster
from tests.support.ports import free_port
from tests.support.processes import is_alive, process_tree
from tests.support.waiting import wait_until

SLOW_START = """
import time
from pathlib import Path
from tests.cluster.jobs import work

class Model:
    def setup(self):
        began, may_end = Path("began"), Path("may end")
        with began.open("a") as file:
            file.write("x")
        while began.stat().st_size > 1 and not may_end.exists():
            time.sleep(0.01)

    def __call__(self, request):
        return work(request)
"""


@pytest.fixture
def record(tmp_path: Path) -> Record:
    return Record(tmp_path / "runs")


def terminate(pids: set[int]) -> None:
    for pid in pids:
        os.kill(pid, signal.SIGTERM)


@pytest.mark.parametrize("launcher_is", ["first", "last"])
def test_all_that_was_accepted_is_answered(launcher_is: str, record: Record) -> None:
    with (
        Cluster(
            "tests.cluster.jobs:work", "-w", "2", "--dashboard", f"127.0.0.1:{free_port()}"
        ) as cluster,
        asker(cluster.address) as client,
    ):
        cluster.wait_for_workers(2)
        cluster.wait_for_log("dashboard ")
        family = process_tree(cluster.launcher.pid)
        accepted = [client.send({"sleep_s": 0.3, "record": record.path}) for _ in range(6)]
        record.wait_for_runs(2)
        wait_until(lambda: cluster.look()["totals"]["open"] == 6)
        launcher = {cluster.launcher.pid}
        for pids in (launcher, family - launcher)[:: 1 if launcher_is == "first" else -1]:
            terminate(pids)
        replies = [client.reply(number) for number in accepted]
        assert [(reply.status, reply.tried) for reply in replies] == [(200, [])] * 6
        assert cluster.launcher.wait(15) == 0
        assert [pid for pid in family if is_alive(pid)] == []
        assert "restarting" not in cluster.log()


def test_a_worker_that_is_still_starting_serves_what_waits(tmp_path: Path, record: Record) -> None:
    (tmp_path / "slow_start.py").write_text(SLOW_START)
    with Cluster("slow_start:Model", "-w", "2", cwd=tmp_path) as cluster:
        began = tmp_path / "began"
        wait_until(lambda: began.stat().st_size == 2)
        with asker(cluster.address) as client:
            accepted = [client.send({"sleep_s": 0.5, "record": record.path}) for _ in range(4)]
            record.wait_for_runs(1)
            wait_until(lambda: cluster.look()["totals"]["open"] == 4)
            terminate(process_tree(cluster.launcher.pid))
            (tmp_path / "may end").touch()
            assert [client.reply(number).status for number in accepted] == [200] * 4
        assert cluster.launcher.wait(15) == 0
    assert len({run["pid"] for run in record.runs()}) == 2
