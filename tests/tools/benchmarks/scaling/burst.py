"""A burst of jobs meets a pool at its lower bound, and one request meets a pool without workers."""

import time
from collections.abc import Sequence
from statistics import median

from balancer.client import Client
from tests.support.cluster import LaunchedCluster
from tests.support.statistics_of_rounds import median_of_ratios, with_range
from tests.support.waiting import wait_until
from tests.tools.benchmarks.scaling.clusters import (
    IMPORT_S,
    JOB_S,
    WORKERS_MAX,
    Figure,
    fixed_cluster,
    range_cluster,
    worker_finder,
)

JOBS = 80
SCALE_DOWN_AFTER_S = 1.0
"""It only shortens the wait between two rounds."""
REST_S = 0.3
SPEED_MIN = 0.8
IMPORT_SHARE_MAX = 0.1


def measure(rounds: int, import_s: float = IMPORT_S, jobs: int = JOBS) -> list[Figure]:
    """Print the times, and return the figures that have a target."""
    print(f"--preload, an import of {import_s:g} s; median (least to most) of {rounds} rounds")
    return [_burst(rounds, import_s, jobs), _first_answer(rounds, import_s)]


def _burst(rounds: int, import_s: float, jobs: int) -> Figure:
    fixed_s: list[float] = []
    growing_s: list[float] = []
    with (
        fixed_cluster(import_s) as fixed,
        range_cluster(import_s, 1, SCALE_DOWN_AFTER_S) as growing,
    ):
        fixed.wait_for_workers(WORKERS_MAX)
        turns = [(fixed, fixed_s), (growing, growing_s)]
        for _ in range(rounds):
            for cluster, times_s in turns:
                _wait_for_rest(growing, 1)
                times_s.append(_time_s(cluster, [JOB_S] * jobs))
            turns.reverse()
    print(f"{jobs} jobs of {JOB_S:g} s, -w {WORKERS_MAX}: {_spread(fixed_s)}")
    print(f"{jobs} jobs of {JOB_S:g} s, -w 1..{WORKERS_MAX}: {_spread(growing_s)}")
    ratios = [theirs / ours for theirs, ours in zip(fixed_s, growing_s, strict=True)]
    print(f"ratio of the speeds: {with_range(ratios)}")
    speed = median_of_ratios(fixed_s, growing_s)
    assert speed is not None
    return Figure("speed, as a share of the fixed pool's", speed, SPEED_MIN, is_lower_bound=True)


def _first_answer(rounds: int, import_s: float) -> Figure:
    times_s = []
    with range_cluster(import_s, 0, SCALE_DOWN_AFTER_S) as cluster:
        for _ in range(rounds):
            _wait_for_rest(cluster, 0)
            times_s.append(_time_s(cluster, [0.0]))
    print(f"the first answer, -w 0..{WORKERS_MAX}: {_spread(times_s)}")
    share = median(times_s) / import_s
    return Figure("first answer, as a share of the import's time", share, IMPORT_SHARE_MAX)


def _wait_for_rest(cluster: LaunchedCluster, workers: int) -> None:
    find = worker_finder(cluster)
    wait_until(lambda: len(find()) == workers, what=f"{workers} worker processes")
    time.sleep(REST_S)


def _time_s(cluster: LaunchedCluster, jobs_s: Sequence[float]) -> float:
    """Connect, send all jobs at once, and return the time until the last answer."""
    began_at = time.monotonic()
    with Client(cluster.address) as client:
        futures = [client.submit(job_s) for job_s in jobs_s]
        assert [future.result() for future in futures] == jobs_s
        return time.monotonic() - began_at


def _spread(times_s: Sequence[float]) -> str:
    return f"{median(times_s):.3f} s ({min(times_s):.3f} to {max(times_s):.3f})"
