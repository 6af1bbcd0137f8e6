"""``python -m tests.tools.benchmarks.on_dask``: ``Executor(on=…)`` beside Dask's ``client.map``.

Both use the same LocalCluster of 2 processes with one thread each. All workers run already, and the
contestants take turns. A time is the median of the rounds, and a ratio is the median of the rounds'
ratios.

With --growth, a new cluster gets one map of tiny calls of each size instead. Its scheduler and its
two Dask workers each have a process of their own, with Dask's profiler off. Printed are the
processor time per call, as user plus system time, and the scheduler's peak memory.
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


def compare(rounds, titles):
    with contestants() as (client, executor):

        def plain(*arguments):
            return client.gather(client.map(*arguments, pure=False))

        for run in (executor.map, plain):
            seconds_of(run, 0.2, 10)
        for title in titles:
            work_s, count, size = ROWS[title]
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


def processor_s(site):
    """Return the processor time so far of the program, the scheduler, and all processes."""
    program, scheduler = psutil.Process(), psutil.Process(site.scheduler.pid)
    groups = [program], [scheduler], [program, *program.children(recursive=True)]
    return [sum(sum(one.cpu_times()[:2]) for one in group) for group in groups]


def measure_growth(count):
    """The scheduler has a process of its own here, so that it is measured alone."""
    with tempfile.TemporaryDirectory() as folder, dask_site(Path(folder)) as site:
        site.start_job(), site.start_job()
        with Executor(on=site.on) as executor:
            seconds_of(executor.map, 0.2, 10)
            before_s = processor_s(site)
            seconds_of(executor.map, 0, count)
            program_ms, scheduler_ms, all_ms = (
                1000 * (after - before) / count
                for before, after in zip(before_s, processor_s(site), strict=True)
            )
            status = Path(f"/proc/{site.scheduler.pid}/status").read_text()
            peak_mib = int(status.partition("VmHWM:")[2].split()[0]) >> 10
    print(
        f"{count} calls, processor time of each: program {program_ms:.1f} ms, scheduler "
        f"{scheduler_ms:.1f} ms, all processes {all_ms:.1f} ms; scheduler's memory {peak_mib} MiB"
    )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--growth", type=int, nargs="+", metavar="CALLS", default=[])
    parser.add_argument("--only", choices=ROWS, help="measure only this row")
    options = parser.parse_args()
    for calls in options.growth:
        measure_growth(calls)
    if not options.growth:
        compare(options.rounds, [options.only] if options.only else ROWS)
