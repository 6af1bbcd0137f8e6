"""A range and a fixed pool get the same requests at the same times: a wave, then a steady load."""

import asyncio
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path

from balancer.client import AsyncClient
from tests.support.cluster import LaunchedCluster
from tests.support.statistics_of_rounds import percentile
from tests.tools.benchmarks.scaling import loads, picture
from tests.tools.benchmarks.scaling.clusters import (
    IMPORT_S,
    JOB_S,
    WORKERS_MAX,
    Figure,
    fixed_cluster,
    range_cluster,
    worker_finder,
)
from tests.tools.benchmarks.scaling.lifetimes import Lifetimes

SCALE_DOWN_AFTER_S = 5.0
LOOK_INTERVAL_S = 0.02
STEADY_SHARE = 0.2
"""The length of the steady load, as a share of the wave's."""
SETTLING_SHARE = 0.05
"""The steady load begins so much earlier than its count of starts and stops."""
P99_EXCESS_MAX_S = 0.3
WORKER_SECONDS_SHARE_MAX = 0.6
CHANGES_PER_100_MAX = 1.0
SEND_DELAY_MAX_S = 0.05
"""On a busy machine requests are sent late and in groups, which is another load."""


@dataclass(slots=True)
class Seen:
    """What became of a load in one cluster."""

    latencies_s: list[float] = field(default_factory=list)
    """Each counts from the time at which its request was due."""
    send_delays_s: list[float] = field(default_factory=list)
    failures: int = 0
    lifetimes: Lifetimes = field(default_factory=Lifetimes)

    @property
    def p99_s(self) -> float:
        return percentile(self.latencies_s, 0.99)


def measure(
    seconds: float, seed: int | None, picture_file: Path | None, import_s: float = IMPORT_S
) -> list[Figure]:
    """Print what was seen, and return the figures that have a target."""
    spacing = "even arrivals" if seed is None else f"random arrivals, seed {seed}"
    print(f"--preload, --scale-down-after {SCALE_DOWN_AFTER_S:g}s; jobs of {JOB_S:g} s, {spacing}")
    with (
        fixed_cluster(import_s) as fixed,
        range_cluster(import_s, 1, SCALE_DOWN_AFTER_S) as growing,
    ):
        fixed.wait_for_workers(WORKERS_MAX)
        clusters = (fixed, growing)
        return _wave(clusters, seconds, seed, picture_file) + _steady(clusters, seconds, seed)


def _wave(
    clusters: Sequence[LaunchedCluster], seconds: float, seed: int | None, picture_file: Path | None
) -> list[Figure]:
    arrivals_s = loads.arrivals_s(loads.swinging, seconds, seed)
    print(
        f"{seconds:g} s of load that swings from 0 to {loads.PEAK_WORKERS:g} workers' worth and "
        f"back every {loads.PERIOD_S:g} s, {len(arrivals_s)} requests",
        flush=True,
    )
    fixed, growing = asyncio.run(_offer(clusters, arrivals_s, seconds))
    _print_rows(fixed, growing, seconds)
    if picture_file is not None:
        picture_file.write_text(picture.draw(loads.swinging, growing.lifetimes.counts, seconds))
    share = growing.lifetimes.worker_seconds(seconds) / fixed.lifetimes.worker_seconds(seconds)
    return [
        _send_delay("the wave", growing),
        Figure("failed requests under the wave", fixed.failures + growing.failures, 0),
        Figure("seconds more at p99", growing.p99_s - fixed.p99_s, P99_EXCESS_MAX_S),
        Figure("worker-seconds, as a share of the fixed pool's", share, WORKER_SECONDS_SHARE_MAX),
    ]


def _steady(clusters: Sequence[LaunchedCluster], wave_s: float, seed: int | None) -> list[Figure]:
    settled_s = wave_s * SETTLING_SHARE
    seconds = settled_s + wave_s * STEADY_SHARE
    arrivals_s = loads.arrivals_s(loads.steady, seconds, seed)
    print(f"{seconds:g} s of a steady {loads.steady(0):g} workers' worth", flush=True)
    fixed, growing = asyncio.run(_offer(clusters, arrivals_s, seconds))
    _print_rows(fixed, growing, seconds)
    starts, stops = growing.lifetimes.starts_and_stops(settled_s)
    requests = sum(at_s >= settled_s for at_s in arrivals_s)
    print(f"  after the first {settled_s:g} s: {requests} requests, {starts} starts, {stops} stops")
    changes_per_100 = 100 * (starts + stops) / requests
    return [
        _send_delay("the steady load", growing),
        Figure("failed requests under the steady load", fixed.failures + growing.failures, 0),
        Figure("starts and stops for 100 steady requests", changes_per_100, CHANGES_PER_100_MAX),
    ]


def _send_delay(load: str, seen: Seen) -> Figure:
    delay_s = percentile(seen.send_delays_s, 0.99)
    return Figure(f"seconds by which {load} was sent late, at p99", delay_s, SEND_DELAY_MAX_S)


def _print_rows(fixed: Seen, growing: Seen, seconds: float) -> None:
    print(f"  {'':8}  failed    p50 s    p99 s    max s  worker-seconds")
    for name, seen in ((f"-w {WORKERS_MAX}", fixed), (f"-w 1..{WORKERS_MAX}", growing)):
        times = "".join(f"{percentile(seen.latencies_s, at):9.3f}" for at in (0.5, 0.99, 1.0))
        print(f"  {name:8}{seen.failures:8}{times}{seen.lifetimes.worker_seconds(seconds):16.0f}")


async def _offer(
    clusters: Sequence[LaunchedCluster], arrivals_s: Sequence[float], seconds: float
) -> list[Seen]:
    """Send each request to every cluster when it is due, whatever became of the earlier ones."""
    seens = [Seen() for _ in clusters]
    async with AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:
        clients = [await stack.enter_async_context(AsyncClient(one.address)) for one in clusters]
        began_at = time.monotonic()
        for cluster, seen in zip(clusters, seens, strict=True):
            tasks.create_task(_watch(cluster, seen.lifetimes, began_at, seconds))
        for at_s in arrivals_s:
            if (wait_s := began_at + at_s - time.monotonic()) > 0:
                await asyncio.sleep(wait_s)
            for client, seen in zip(clients, seens, strict=True):
                tasks.create_task(_ask(client, seen, began_at + at_s))
    return seens


async def _ask(client: AsyncClient, seen: Seen, due_at: float) -> None:
    seen.send_delays_s.append(time.monotonic() - due_at)
    reply = await client.send(JOB_S)
    seen.latencies_s.append(time.monotonic() - due_at)
    if reply.status != 200:
        seen.failures += 1


async def _watch(
    cluster: LaunchedCluster, lifetimes: Lifetimes, began_at: float, seconds: float
) -> None:
    find = worker_finder(cluster)
    lifetimes.note(0.0, find())
    while (at_s := time.monotonic() - began_at) < seconds:
        lifetimes.note(at_s, find())
        await asyncio.sleep(LOOK_INTERVAL_S)
