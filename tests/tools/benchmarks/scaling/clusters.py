"""What both measurements share: the clusters, the job, and how a target is judged."""

from collections.abc import Callable
from dataclasses import dataclass

from tests.support.cluster import LaunchedCluster
from tests.support.clusters.cluster_processes import all_children_of, children_of, templates_of

JOB_S = 0.2
WORKERS_MAX = 8
IMPORT_S = 3.0


@dataclass(frozen=True, slots=True)
class Figure:
    """A measured value, and the bound that it must keep."""

    name: str
    value: float
    bound: float
    is_lower_bound: bool = False

    @property
    def is_met(self) -> bool:
        return self.value >= self.bound if self.is_lower_bound else self.value <= self.bound

    def __str__(self) -> str:
        side = "at least" if self.is_lower_bound else "at most"
        verdict = "met" if self.is_met else "MISSED"
        return f"{self.name}: {round(self.value, 3):g} ({side} {self.bound:g}: {verdict})"


def fixed_cluster(import_s: float) -> LaunchedCluster:
    return _cluster(import_s, "-w", str(WORKERS_MAX))


def range_cluster(import_s: float, workers_min: int, scale_down_after_s: float) -> LaunchedCluster:
    workers = f"{workers_min}..{WORKERS_MAX}"
    return _cluster(import_s, "-w", workers, "--scale-down-after", f"{scale_down_after_s}s")


def _cluster(import_s: float, *options: str) -> LaunchedCluster:
    handler = "tests.tools.benchmarks.scaling.slow_import:sleep"
    return LaunchedCluster(handler, "--preload", *options, env={"IMPORT_S": str(import_s)})


def worker_finder(cluster: LaunchedCluster) -> Callable[[], set[int]]:
    """Return a cheap function that finds the worker processes, also those that start or exit."""
    launcher = cluster.launcher.pid
    others = {*children_of(launcher, "balancer.router"), *templates_of(launcher)}

    def find() -> set[int]:
        cluster.log()  # empties the pipe
        return set(all_children_of(launcher)) - others

    return find
