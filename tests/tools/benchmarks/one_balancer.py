"""``python -m tests.tools.benchmarks.one_balancer``: how many cores one balancer can keep busy.

The workers sleep instead of computing, so that a small machine can stand in for a large one. One
client keeps two small requests open for each worker. The balancer's time is the user and system
time of its process, divided by the number of answers. The balancer can use about one core, so the
cores that it can feed are computed as the length of a call divided by that time. The workers that
were busy are the answers a second, multiplied by the length of a call. The lengths take turns, and
each figure is the median of the rounds.
"""

import argparse
from collections.abc import Iterator
from statistics import median

from tests.tools.benchmarks.contestants import CONTESTANTS, Setting
from tests.tools.benchmarks.plans import Plan

SLEEP = "tests.tools.benchmarks.jobs:sleep"
CALLS_MS = (1, 10, 100)


def measure(workers: int, rounds: int, seconds: float) -> Iterator[str]:
    """Yield the lines of the manual's table."""
    plans = [Plan(2 * workers, seconds, cpu_s=ms / 1000, warm_up=2 * workers) for ms in CALLS_MS]
    with CONTESTANTS["cluster"](Setting(workers, SLEEP)) as running:
        outcomes = [[running.run(plan) for plan in plans] for _ in range(rounds)]
    yield (
        "| a call takes | the balancer's time for a request | cores that it can feed (computed) "
        f"| busy workers, of {workers} (measured) |"
    )
    yield "|---|---:|---:|---:|"
    for call_ms, turns in zip(CALLS_MS, zip(*outcomes, strict=True), strict=True):
        costs_us = [1e6 * one.cpu_s[str(running.balancer_pid)] / one.answered for one in turns]
        cost = f"{median(costs_us):.0f} µs ({min(costs_us):.0f} to {max(costs_us):.0f})"
        cores = 1000 * call_ms / median(costs_us)
        busy = median(one.answered / one.elapsed_s for one in turns) * call_ms / 1000
        yield f"| {call_ms} ms | {cost} | {cores:.0f} | {busy:.0f} |"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=64)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2.0, help="of each turn")
    print(*measure(**vars(parser.parse_args())), sep="\n")
