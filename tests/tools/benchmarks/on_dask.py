"""``python -m tests.tools.benchmarks.on_dask``: ``Executor(on=…)`` beside Dask's ``client.map``.

Both use the same LocalCluster of 2 processes with one thread each. All workers run already, and the
contestants take turns. A time is the median of the rounds, and a ratio is the median of the rounds'
ratios. With --growth, a new cluster gets one map of each size instead, and the processor time of
all processes and the scheduler's peak memory are printed.
"""

import argparse
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path
from statistics import median

import psutil

from balancer import Executor
from tests.support.machines.dask_site import dask_site
from tests.support.statistics_of_rounds import with_range

ROWS = {"200 ms": (0.2, 30, 1), "tiny": (0, 1000, 1), "tiny, chunksize=100": (0, 1000, 100)}
"""The processor time of a call in seconds, the number of calls, and our chunksize."""
LOOPBACK = {"host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}


def compute(seconds, number):
    ends_at = time.thread_time() + seconds
    while time.thread_time() < ends_at:
        pass
    return -number


@contextmanager
def contestants():
    from distributed import Client, LocalCluster

    with (
        LocalCluster(n_workers=2, threads_per_worker=1, **LOOPBACK) as cluster,
        Client(cluster) as client,
        Executor(on=cluster) as executor,
    ):
        yield client, executor


def seconds_of(run, work_s, count, **options):
    began_at = time.perf_counter()
    assert [*run(compute, [work_s] * count, range(count), **options)] == [*range(0, -count, -1)]
    return time.perf_counter() - began_at


def compare(rounds):
    with contestants() as (client, executor):

        def plain(*arguments):
            return client.gather(client.map(*arguments, pure=False))

        for run in (executor.map, plain):
            seconds_of(run, 0.2, 10)
        for title, (work_s, count, size) in ROWS.items():
            turns = [
                (
                    seconds_of(executor.map, work_s, count, chunksize=size),
                    seconds_of(plain, work_s, count),
                )
                for _ in range(rounds)
            ]
            here, there = (count / median(column) for column in zip(*turns, strict=True))
            ratio = with_range([theirs / ours for ours, theirs in turns])
            print(f"{title}: {here:.1f} calls a second here, {there:.1f} there, ratio {ratio}")


def processor_s():
    processes = [psutil.Process(), *psutil.Process().children(recursive=True)]
    return sum(sum(one.cpu_times()[:2]) for one in processes)


def measure_growth(count):
    """The scheduler has a process of its own here, so that its memory is measured alone."""
    with tempfile.TemporaryDirectory() as folder, dask_site(Path(folder)) as site:
        site.start_job(), site.start_job()
        with Executor(on=site.on) as executor:
            seconds_of(executor.map, 0.2, 10)
            before_s = processor_s()
            seconds_of(executor.map, 0, count)
            each_ms = 1000 * (processor_s() - before_s) / count
            status = Path(f"/proc/{site.scheduler.pid}/status").read_text()
            peak_mib = int(status.partition("VmHWM:")[2].split()[0]) >> 10
    print(f"{count} calls: {each_ms:.2f} ms of processor time each, scheduler {peak_mib} MiB")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--growth", type=int, nargs="+", metavar="CALLS", default=[])
    options = parser.parse_args()
    for calls in options.growth:
        measure_growth(calls)
    if not options.growth:
        compare(options.rounds)
