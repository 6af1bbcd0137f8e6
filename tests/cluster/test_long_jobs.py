"""Jobs that take longer than a try should, and workers that take long to start."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from balancer import Client
from tests.support.clients import Record, asker
from tests.support.cluster import Cluster
from tests.support.processes import is_alive
from tests.support.waiting import wait_until

SHORT_TRIES = ("--try-timeout", "300ms", "--hang-kill-after", "200ms", "--overtime")
SLOW_IMPORT = """
import os
import time

time.sleep(1.5)


def handle(request):
    if request == "crash":
        os.abort()
    return request
"""


@pytest.fixture
def record(tmp_path: Path) -> Record:
    return Record(tmp_path / "runs")


@pytest.fixture
def slow_import(tmp_path: Path) -> Iterator[Cluster]:
    """Two workers, each of which takes longer to start than a request once waited for it."""
    (tmp_path / "slow_import.py").write_text(SLOW_IMPORT)
    with Cluster("slow_import:handle", "-w", "2", cwd=tmp_path) as cluster:
        yield cluster


def test_a_long_job_is_answered_by_its_first_run_and_the_next_one_runs_once(
    record: Record,
) -> None:
    with Cluster("tests.cluster.jobs:work", "-w", "2", *SHORT_TRIES) as cluster:
        cluster.wait_for_workers(2)
        with asker(cluster.address) as client:
            first = client.ask({"sleep_s": 1.2, "record": record.path})
            assert first.status == 200
            assert first.body["pid"] == record.runs()[0]["pid"]
            assert [run["attempt"] for run in record.runs()] == [1, 2]
            cluster.wait_for_log("longer --try-timeout and --overtime")
            wait_until(lambda: cluster.look()["totals"]["open"] == 0)
            second = client.ask({"sleep_s": 1.2, "record": record.path, "name": "second"})
            assert second.status == 200
            assert len(record.runs("second")) == 1


def test_a_long_job_marked_once_runs_once_and_is_answered(record: Record) -> None:
    with Cluster("tests.cluster.jobs:work", "-w", "2", *SHORT_TRIES) as cluster:
        cluster.wait_for_workers(2)
        with asker(cluster.address) as client:
            reply = client.ask({"sleep_s": 1.2, "record": record.path}, once=True)
    assert reply.status == 200
    assert len(record.runs()) == 1


def test_a_hang_frees_its_slot_at_once_and_ends_with_its_call(record: Record) -> None:
    with Cluster("tests.cluster.jobs:work", "-w", "1", *SHORT_TRIES) as cluster:
        cluster.wait_for_workers(1)
        with asker(cluster.address) as client:
            hanging = client.send({"do": "spin", "record": record.path}, timeout_ms=3000)
            record.wait_for_runs(1)
            pid = record.runs()[0]["pid"]
            assert client.ask({}, timeout_ms=2500).status == 200
            assert is_alive(pid)
            reply = client.reply(hanging)
            assert (reply.status, reply.reason) == (504, "deadline")
            assert "longer timeout" in reply.fields["error"]
        wait_until(lambda: not is_alive(pid), 5, "the hanging worker is killed")


def test_a_call_waits_for_a_worker_that_is_starting(tmp_path: Path) -> None:
    (tmp_path / "slow_import.py").write_text(SLOW_IMPORT)
    cluster = Cluster("slow_import:handle", "-w", "1", cwd=tmp_path)
    cluster.start()
    try:
        with Client(cluster.address, timeout=20) as client:
            assert client.call("early") == "early"
    finally:
        cluster.close()


def test_a_crash_costs_only_its_own_call_where_workers_start_slowly(slow_import: Cluster) -> None:
    slow_import.wait_for_workers(2)
    work = [*range(20), "crash", *range(20, 40)]
    with Client(slow_import.address, timeout=30) as client:
        results = list(client.map(work, return_exceptions=True))
    kinds = Counter(type(result).__name__ for result in results)
    assert kinds == {"int": 40, "Poisoned": 1}
