"""``python -m tests.tools.benchmarks.many_calls``: many small calls beside the standard pools.

The contestants are started first, and then take turns. A time is the median of the rounds, and a
ratio is the median of the rounds' ratios. ``Pool.map`` has its default chunksize, a quarter of each
worker's share, and the cluster gets the same number.
"""

import argparse
import asyncio
import multiprocessing
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from balancer import Cluster
from tests.support.statistics_of_rounds import with_range

HERE = "tests.tools.benchmarks.many_calls"
WORKERS = 2
CALLS = 5000
WAITS = 200
WAIT_S = 0.1


def negate(number):
    return -number


async def wait(number):
    await asyncio.sleep(WAIT_S)
    return -number


def wait_in_thread(number):
    time.sleep(WAIT_S)
    return -number


def seconds_of(run, count):
    began_at = time.perf_counter()
    results = run(range(count))
    seconds = time.perf_counter() - began_at
    assert results == [*range(0, -count, -1)]
    return seconds


def compare(title, ours, theirs, count, rounds):
    turns = [(seconds_of(ours, count), seconds_of(theirs, count)) for _ in range(2 + rounds)]
    del turns[:2]  # they warm up
    here_ms, there_ms = (1000 * median(column) for column in zip(*turns, strict=True))
    ratio = with_range([here / there for here, there in turns])
    print(f"{title}: {here_ms:.1f} ms here, {there_ms:.1f} ms there, ratio {ratio}", flush=True)


def maps(rounds):
    with (
        multiprocessing.get_context("spawn").Pool(WORKERS) as pool,
        Cluster(f"{HERE}:negate", workers=WORKERS) as cluster,
    ):
        for chunksize in CALLS // (4 * WORKERS), 1:
            compare(
                f"map of {CALLS} tiny calls with chunksize={chunksize}, beside Pool.map",
                lambda numbers, size=chunksize: [*cluster.map(numbers, chunksize=size)],
                lambda numbers: pool.map(negate, numbers),
                CALLS,
                rounds,
            )


def results_of(futures):
    return [future.result() for future in futures]


def waits(rounds):
    with (
        ThreadPoolExecutor(WAITS) as pool,
        Cluster(f"{HERE}:wait", workers=WORKERS, concurrency=WAITS // WORKERS) as cluster,
    ):
        compare(
            f"{WAITS} submitted waits of {WAIT_S} s, beside a thread pool",
            lambda numbers: results_of([cluster.submit(one) for one in numbers]),
            lambda numbers: results_of([pool.submit(wait_in_thread, one) for one in numbers]),
            WAITS,
            rounds,
        )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=15)
    rounds = parser.parse_args().rounds
    maps(rounds)
    waits(rounds)
