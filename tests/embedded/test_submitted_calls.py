"""``submit`` on a real cluster: workers are killed for cancelled calls, and for no others."""

import asyncio
import subprocess
import sys
import time
from pathlib import Path

from balancer import AsyncClient, Client, Cluster
from tests.embedded import jobs
from tests.support.processes import PROJECT
from tests.support.waiting import wait_until
from tests.worker import tasks


def lines(file: Path) -> list[str]:
    return file.read_text().splitlines() if file.exists() else []


def pids(cluster: Cluster) -> set[int]:
    return {worker["pid"] for worker in cluster.status()["workers"]}


def test_cancelling_kills_the_worker_of_a_running_call_and_no_other_repeats_it(
    tmp_path: Path,
) -> None:
    begun = tmp_path / "begun"
    with Cluster(jobs.note_and_linger, workers=2) as cluster:
        before = pids(cluster)
        running = cluster.submit([str(begun), "running", 600])
        wait_until(lambda: lines(begun) == ["running"])
        assert running.cancel()
        wait_until(lambda: len(before & pids(cluster)) == 1)
        wait_until(lambda: [w["state"] for w in cluster.status()["workers"]] == ["idle"] * 2)
        calls = [[str(begun), str(number), 0] for number in range(4)]
        assert list(cluster.map(calls)) == ["0", "1", "2", "3"]
        assert sorted(lines(begun)) == ["0", "1", "2", "3", "running"]
        assert cluster.status()["totals"]["open"] == 0


def test_the_trace_of_a_cancelled_call_says_what_happened() -> None:
    with Cluster(jobs.linger, workers=1) as cluster:
        running = cluster.submit(600)
        wait_until(lambda: cluster.status()["workers"][0]["state"] == "busy")
        running.cancel()
        wait_until(lambda: cluster.status()["totals"]["clients_gone"] == 1)
        command = [sys.executable, "run_cluster.py", "trace", "--name", cluster.name]
        run = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=True)
        assert "its client cancelled it" in run.stdout


def test_the_worker_is_killed_even_if_the_client_is_closed_next() -> None:
    with Cluster(jobs.linger, workers=1) as cluster:
        before = pids(cluster)
        client = Client(cluster.address)
        running = client.submit(600)
        wait_until(lambda: cluster.status()["workers"][0]["state"] == "busy")
        running.cancel()
        client.close()
        wait_until(lambda: not before & pids(cluster))


def test_cancelling_a_waiting_call_only_removes_it(tmp_path: Path) -> None:
    begun = tmp_path / "begun"
    with Cluster(jobs.note_and_linger, workers=1) as cluster, Client(cluster.address) as client:
        before = pids(cluster)
        running = client.submit([str(begun), "running", 0.5])
        wait_until(lambda: lines(begun) == ["running"])
        waiting, last = [client.submit([str(begun), name, 0]) for name in ("waiting", "last")]
        wait_until(lambda: cluster.status()["queue"]["length"] == 2)
        assert waiting.cancel()
        assert [running.result(), last.result()] == ["running", "last"]
        assert lines(begun) == ["running", "last"]
        assert pids(cluster) == before


def test_a_worker_that_is_busy_with_a_batch_is_not_killed_for_one_call(tmp_path: Path) -> None:
    begun = tmp_path / "begun"
    with Cluster(jobs.note_and_linger, workers=1, batch_max=8, batch_budget="10s") as cluster:
        before = pids(cluster)
        quick = [[str(begun), "quick", 0]] * 50
        list(cluster.map(quick))
        first = cluster.submit([str(begun), "first", 0.5])
        wait_until(lambda: lines(begun)[-1] == "first")
        batch = [cluster.submit([str(begun), str(number), 0.2]) for number in range(4)]
        wait_until(lambda: lines(begun)[-1] == "0")
        assert cluster.status()["totals"]["batches"] >= 1
        assert batch[1].cancel()
        assert [call.result() for call in (first, batch[0], *batch[2:])] == ["first", "0", "2", "3"]
        assert pids(cluster) == before


def test_leaving_the_cluster_waits_for_the_results() -> None:
    with Cluster(jobs.linger, workers=2) as cluster:
        calls = [cluster.submit(0.1) for _ in range(6)]
    assert [call.result(0) for call in calls] == [0.1] * 6


def test_without_workers_the_call_is_done_when_submit_returns() -> None:
    with Cluster(jobs.double, workers=0) as cluster:
        future = cluster.submit(21)
        assert future.done()
        assert future.result() == 42
        assert not future.cancel()
        assert isinstance(cluster.submit(None).exception(), Exception)
        assert list(cluster.map([1, 2], ordered=False)) == [(1, 2), (2, 4)]


def test_a_task_is_submitted_and_mapped_by_its_name() -> None:
    async def ask(address: str) -> list[object]:
        async with AsyncClient(address) as client:
            return [await client.submit.half(8), *[one async for one in client.map.half([6])]]

    with Cluster([tasks.half, tasks.sleep], workers=1) as cluster:
        assert cluster.submit.half(8).result() == 4
        assert list(cluster.map.half([8, 6])) == [4, 3]
        assert asyncio.run(ask(cluster.address)) == [4, 3]


def test_results_come_while_the_rest_runs() -> None:
    """As a progress bar shows them."""
    with Cluster(jobs.linger, workers=2) as cluster:
        started_at = time.monotonic()
        results = cluster.map([0.0, 0.0, 3.0])
        assert [next(results), next(results)] == [0.0, 0.0]
        assert time.monotonic() - started_at < 2.5
        assert next(results) == 3.0
