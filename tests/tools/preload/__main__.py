"""Measure clusters with and without --preload, and exit with 1 if a figure misses its goal.

The rows memory, recovery and rate serve the manual's example, and need:
pip install sentence-transformers threadpoolctl

The model is served by 4 workers. For memory, each cluster runs alone, and the figure is the sum of
its processes' Pss after 10,000 short texts. For recovery and rate they take turns. The figures and
ratios are medians: of 4 kills, and of 16 turns of 150 texts with 8 in flight.

The row crashes has 2 workers and a handler whose import sleeps for 5 s. Its time includes the start
of the cluster. Each bad call kills three workers before it is refused.
"""

import argparse
import re
import sys
import time
from contextlib import contextmanager
from importlib.util import find_spec
from itertools import count
from pathlib import Path
from statistics import median

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.processes import process_tree
from tests.support.waiting import NEVER_S, wait_until

WORKERS, WINDOW = 4, 8
REQUESTS_BEFORE_MEMORY = 10_000
TURNS, REQUESTS_OF_A_TURN = 16, 150


@contextmanager
def serving(handler, workers, *options, env=None):
    """Yield a cluster whose workers are all ready. Its attribute ``client`` is connected."""
    with (
        LaunchedCluster(handler, "-w", str(workers), *LONG_TIMEOUTS, *options, env=env) as cluster,
        Client(cluster.address, timeout=NEVER_S) as cluster.client,
    ):
        cluster.wait_for_workers(workers)
        assert "template is not used" not in cluster.log(), cluster.log()
        yield cluster


def serving_model(*options):
    """Start the side with the option first. It downloads the model, and the other side then does
    not ask for updates, which would add the time of the network to each start of a worker."""
    env = {} if options else {"HF_HUB_OFFLINE": "1"}
    return serving("tests.tools.preload.embed:Embed", WORKERS, *options, env=env)


def answers_per_s(cluster, requests):
    began_at = time.perf_counter()
    for answer in cluster.client.map((f"Order {n}" for n in range(requests)), window=WINDOW):
        assert len(answer) == 384
    return requests / (time.perf_counter() - began_at)


def memory_mb(*options):
    """Only this cluster runs, because Pss divides a library among all processes that use it."""
    with serving_model(*options) as cluster:
        answers_per_s(cluster, REQUESTS_BEFORE_MEMORY)
        files = [Path(f"/proc/{pid}/smaps_rollup") for pid in process_tree(cluster.launcher.pid)]
        return sum(int(re.search(r"Pss: +(\d+)", one.read_text())[1]) for one in files) * 1024 / 1e6


def recovery_ms(cluster, name):
    """Kill the worker of an idle cluster. Return the time until its replacement has answered."""
    killed, keys = cluster.worker(name)["pid"], map(str, count())
    key = next(key for key in keys if cluster.client.send("Order", key=key).worker == name)
    began_at = time.perf_counter()
    cluster.kill(name)
    wait_until(lambda: (one := cluster.worker(name))["state"] == "idle" and one["pid"] != killed)
    wait_until(lambda: cluster.client.send("Order", key=key).worker == name)
    return (time.perf_counter() - began_at) * 1000


def crashes_s(*options):
    """Return the time from the start of a cluster to the end of 400 calls, 20 of which crash."""
    with serving("tests.tools.preload.crashing:double", 2, *options) as cluster:
        results = []
        for result in cluster.client.map(range(400), return_exceptions=True):
            results.append(result)
            cluster.log()  # else its pipe fills up
        assert sum(result == 2 * number for number, result in enumerate(results)) == 380
        return time.monotonic() - cluster.started_at


def in_turns(measure, preloaded, plain, arguments):
    """Measure both clusters with each argument. Return both medians, and that of the ratios."""
    pairs = []
    for turn, argument in enumerate(arguments):
        order = (plain, preloaded) if turn % 2 else (preloaded, plain)
        found = {cluster: measure(cluster, argument) for cluster in order}
        pairs.append((found[preloaded], found[plain], found[preloaded] / found[plain]))
    return map(median, zip(*pairs, strict=True))


def measure(rows):
    """Yield for each row a title, both figures, their ratio, the goal and whether it is met."""
    if "memory" in rows:
        ours, usual = memory_mb("--preload"), memory_mb()
        yield "memory, MB", ours, usual, ours / usual, "ratio <= 0.45", ours / usual <= 0.45
    if {"rate", "recovery"} & {*rows}:
        with serving_model("--preload") as preloaded, serving_model() as plain:
            for cluster in (preloaded, plain):
                answers_per_s(cluster, REQUESTS_OF_A_TURN)
            if "rate" in rows:
                *both, ratio = in_turns(
                    answers_per_s, preloaded, plain, [REQUESTS_OF_A_TURN] * TURNS
                )
                yield "answers a second", *both, ratio, "ratio >= 0.95", ratio >= 0.95
            if "recovery" in rows:
                names = [worker["name"] for worker in plain.look()["workers"]]
                *both, ratio = in_turns(recovery_ms, preloaded, plain, names)
                yield "a killed worker answers, ms", *both, ratio, "ratio <= 1/30", ratio <= 1 / 30
    if "crashes" in rows:
        ours, usual = crashes_s("--preload"), crashes_s()
        yield "400 calls, 20 crash, s", ours, usual, ours / usual, "15 s", ours <= 15


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    rows = ["memory", "rate", "recovery", "crashes"]
    parser.add_argument("--rows", nargs="+", choices=rows, default=rows)
    rows = parser.parse_args().rows
    if rows != ["crashes"] and find_spec("sentence_transformers") is None:
        sys.exit(__doc__)
    print("| | --preload | without | ratio | goal |\n|---|---:|---:|---:|---|")
    has_missed = False
    for title, ours, usual, ratio, goal, is_met in measure(rows):
        verdict = f"{goal}: {'met' if is_met else 'MISSED'}"
        print(f"| {title} | {ours:,.1f} | {usual:,.1f} | {ratio:.3f} | {verdict} |", flush=True)
        has_missed |= not is_met
    sys.exit(has_missed)


if __name__ == "__main__":
    main()
