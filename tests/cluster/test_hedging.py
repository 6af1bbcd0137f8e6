"""Requests whose first worker is slow are answered by a second one, at little cost."""

from collections import Counter
from pathlib import Path

from balancer import Client
from tests.support.cluster import Cluster
from tests.support.waiting import wait_until

HANDLER = """
import os
import time

from workers import current


def handle(request):
    with open("runs", "a") as runs:
        runs.write(f"{request}\\n")
    is_slow = request % 100 == 99 and current().attempt == 1
    time.sleep(1.5 if is_slow else 0.005)
    return current().attempt
"""
REQUESTS = 500


def test_slow_requests_are_answered_by_a_second_worker_for_two_percent_more_work(
    tmp_path: Path,
) -> None:
    """One in a hundred would take 1.5 s at its first worker, so it is the second that answers."""
    (tmp_path / "jobs.py").write_text(HANDLER)
    options = ("-w", "4", "--hedge-after", "250ms")
    with (
        Cluster("jobs:handle", *options, cwd=tmp_path) as cluster,
        Client(cluster.address) as client,
    ):
        cluster.wait_for_workers(4)
        attempts = list(client.map(range(REQUESTS), window=1))
        wait_until(lambda: all(one["state"] == "idle" for one in cluster.look()["workers"]))
        totals, [pool] = cluster.look()["totals"], [p for p in cluster.look()["pools"] if p["name"]]
    runs = Counter((tmp_path / "runs").read_text().split())
    hedged = totals["hedged"]
    assert runs.total() == totals["tries"] == REQUESTS + hedged
    assert hedged == pool["tries"]["hedged"] <= REQUESTS // 50
    assert [attempts[slow] for slow in range(99, REQUESTS, 100)] == [2] * (REQUESTS // 100)
