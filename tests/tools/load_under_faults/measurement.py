"""Run one row on a cluster of its own, and collect its figures."""

import math
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.clients import Asker, Record, asker
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.cluster_processes import PreloadCheck
from tests.support.load import Load
from tests.support.measured_processes import cpu_s
from tests.support.web.gateway import gateway, pid_of
from tests.tools.load_under_faults.faults import Injector
from tests.tools.load_under_faults.rows import Row
from tests.tools.load_under_faults.traffic import Send, http

PERCENTILES = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99.9": 0.999, "max": 1.0}
RECOVERY_MAX_S = 5.0


@dataclass(frozen=True, slots=True)
class BadRequest:
    """What became of a request that crashes or hangs its workers."""

    ending: str
    runs: int
    waited_s: float
    """How long its reply was waited for after the end of the load."""


@dataclass(frozen=True, slots=True)
class Figures:
    sent: int
    took_s: float
    endings: Counter[str]
    latencies_s: dict[str, float]
    """By the names in ``PERCENTILES``."""
    wrong_answers: int
    failovers: int
    """Requests that took more than one attempt."""
    reruns: int
    """Runs of the handler beyond one for each request."""
    killed_workers: int
    processes: int
    """How many processes have run a request of the load."""
    gateway_cpu_s: float | None
    bad_requests: list[BadRequest]
    not_recovered: list[str]
    """What was missing or left over ``RECOVERY_MAX_S`` after the load."""


def measure(row: Row, seconds: float, seed: int, *, has_preload: bool = False) -> Figures:
    options = (*row.options, "--preload") if has_preload else row.options
    with (
        TemporaryDirectory() as directory,
        _cluster(row, options) as (cluster, http_port),
        row.traffic.client(cluster.address, http_port) as send,
        asker(cluster.address) as bad_asker,
    ):
        preload_check = PreloadCheck(cluster.launcher.pid) if "--preload" in options else None
        record = Record(Path(directory) / "runs")
        injector = Injector(cluster, bad_asker, record, seed)
        gateway_pid = pid_of(cluster, "balancer.web.gateway")
        cpu_before_s = cpu_s(gateway_pid) if gateway_pid else 0.0
        load = _run_load(row, seconds, send, injector, record)
        runs = record.runs()
        answered = [result for result in load.results if result.ending == "200"]
        return Figures(
            sent=load.sent,
            took_s=load.results[-1].ended_at - load.started_at,
            endings=load.endings,
            latencies_s={name: load.percentile_s(share) for name, share in PERCENTILES.items()},
            wrong_answers=sum(result.reply.body != result.number for result in answered),
            failovers=sum(reply.has_failed_over for reply in load.replies),
            reruns=len(runs) - load.sent,
            killed_workers=len(injector.killed_workers),
            processes=len({run["pid"] for run in runs}),
            gateway_cpu_s=cpu_s(gateway_pid) - cpu_before_s if gateway_pid else None,
            bad_requests=list(_wait_for_bad_requests(injector, bad_asker, record)),
            not_recovered=_wait_for_recovery(row, cluster, preload_check),
        )


@contextmanager
def _cluster(row: Row, options: tuple[str, ...]) -> Iterator[tuple[LaunchedCluster, int]]:
    """Yield a cluster whose workers are ready, and its HTTP port or 0."""
    arguments = ("tests.tools.load_under_faults.jobs:work", "-w", str(row.workers), *options)
    env = {"LOAD_S": str(row.load_s)}
    if row.traffic.client is http:
        with gateway(*arguments, workers=row.workers, env=env) as running:
            yield running.cluster, running.port
    else:
        with LaunchedCluster(*arguments, env=env) as cluster:
            cluster.wait_for_workers(row.workers)
            yield cluster, 0


def _run_load(row: Row, seconds: float, send: Send, injector: Injector, record: Record) -> Load:
    """Send the row's load, and inject each fault at its time."""
    traffic = row.traffic
    job = {"sleep_s": traffic.job_s, "record": record.path, "broken_worker": traffic.broken_worker}
    count = math.ceil(traffic.rate_per_s * seconds) if traffic.rate_per_s else math.inf
    schedule = [(at_s, fault) for fault in row.faults for at_s in fault.times_s(seconds)]
    ended_at_last_fault = 0
    with Load(
        lambda number: send({**job, "number": number}),
        at_once=traffic.open_max,
        rate_per_s=traffic.rate_per_s,
        count=count,
    ) as load:
        for at_s, fault in sorted(schedule, key=lambda entry: entry[0]):
            _sleep_until(load.started_at + at_s)
            assert len(load.results) < count, f"the load ended before the fault at {at_s:g} s"
            if len(load.results) - ended_at_last_fault >= fault.after_requests:
                ended_at_last_fault = len(load.results)
                fault.inject(injector)
        if traffic.rate_per_s:
            load.wait()
        else:
            _sleep_until(load.started_at + seconds)
    return load


def _sleep_until(instant: float) -> None:
    time.sleep(max(0.0, instant - time.monotonic()))


def _wait_for_bad_requests(
    injector: Injector, bad_asker: Asker, record: Record
) -> Iterator[BadRequest]:
    for name, number in injector.bad_requests.items():
        began_at = time.monotonic()
        reply = bad_asker.reply(number)
        ending = f"{reply.status} {reply.reason}"
        yield BadRequest(ending, len(record.runs(name)), reply.at - began_at)


def _wait_for_recovery(
    row: Row, cluster: LaunchedCluster, preload_check: PreloadCheck | None
) -> list[str]:
    """Return what is still missing or left over after ``RECOVERY_MAX_S``."""
    deadline = time.monotonic() + RECOVERY_MAX_S
    while True:
        found = preload_check.problems(cluster.launcher.pid) if preload_check else []
        ready = sum(worker["state"] in ("idle", "busy") for worker in cluster.look()["workers"])
        if ready < row.workers:
            found.append(f"{ready} of {row.workers} workers in rotation")
        if not found or time.monotonic() > deadline:
            return found
        time.sleep(0.05)
