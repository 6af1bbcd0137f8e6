"""``python -m tests.tools.benchmarks.compare_commits COMMIT``: compare the throughput of commits.

All clusters run at the same time and get the load in short turns, so a slow second of the machine
affects all of them. Each start has a speed of its own, so the clusters are started several times.
"""

import argparse
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.ports import free_port
from tests.support.processes import PROJECT
from tests.support.waiting import wait_until
from tests.tools.benchmarks.contestants import ECHO, Running, dealer, options_of
from tests.tools.benchmarks.plans import Plan

TURNS = 8
TURN_S = 0.1
OUTSTANDING = (1, 64)


@contextmanager
def checkout(commit: str) -> Iterator[Path]:
    """Yield a folder with the product of this commit, and with today's tests. The handlers of the
    benchmarks are in ``tests/``, where an older commit may have them under other names."""
    with tempfile.TemporaryDirectory() as folder:
        archive = subprocess.check_output(["git", "archive", commit, ":!tests"], cwd=PROJECT)
        subprocess.run(["tar", "x", "-C", folder], input=archive, check=True)
        shutil.copytree(PROJECT / "tests", Path(folder) / "tests")
        subprocess.run([sys.executable, "-m", "compileall", "-q", "balancer"], cwd=folder)
        yield Path(folder)


@contextmanager
def cluster_of(tree: Path, contestant: str) -> Iterator[Running]:
    port = free_port()
    address = f"tcp://127.0.0.1:{port}"
    options = ["-w", "4", "--bind", address, "--name", f"compare-{port}", *options_of(contestant)]
    command = [sys.executable, "run_cluster.py", ECHO, *options]
    with (
        tempfile.NamedTemporaryFile() as log,
        subprocess.Popen(command, cwd=tree, stdout=log, stderr=log) as launcher,
    ):
        try:
            wait_until(lambda: "ready on" in Path(log.name).read_text())
            with dealer(address) as load:
                running = Running(load)
                running.run(Plan(64, 0.3))
                yield running
        finally:
            launcher.terminate()


def ratios_of_start(trees: list[Path], contestant: str) -> dict[tuple[int, Path], float]:
    """Return how many times the throughput of each tree this one has, for each load."""
    ratios = defaultdict(list)
    with ExitStack() as stack:
        clusters = [(tree, stack.enter_context(cluster_of(tree, contestant))) for tree in trees]
        for outstanding in OUTSTANDING:
            for _ in range(TURNS):
                clusters.reverse()
                outcomes = {tree: one.run(Plan(outstanding, TURN_S)) for tree, one in clusters}
                rates = {tree: one.answered / one.elapsed_s for tree, one in outcomes.items()}
                for tree, rate in rates.items():
                    ratios[outstanding, tree].append(rates[PROJECT] / rate)
    return {key: statistics.median(values) for key, values in ratios.items()}


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.benchmarks.compare_commits", description=__doc__
    )
    parser.add_argument("commits", nargs="+", metavar="COMMIT")
    parser.add_argument("--starts", type=int, default=10, help="at least 2 (default: 10)")
    parser.add_argument("--only", choices=["cluster", "batch"])
    arguments = parser.parse_args()
    if arguments.starts < 2:
        parser.error("--starts must be at least 2")
    with ExitStack() as stack:
        trees = {stack.enter_context(checkout(commit)): commit for commit in arguments.commits}
        for contestant in [arguments.only] if arguments.only else ["cluster", "batch"]:
            starts = [
                ratios_of_start([PROJECT, *trees], contestant) for _ in range(arguments.starts)
            ]
            for outstanding, tree in (key for key in starts[0] if key[1] != PROJECT):
                ratios = [start[outstanding, tree] for start in starts]
                error = statistics.stdev(ratios) / len(ratios) ** 0.5
                print(
                    f"{contestant}, {outstanding} in flight: {statistics.median(ratios):.3f} of "
                    f"{trees[tree]} (median; standard error {error:.3f})",
                    flush=True,
                )


if __name__ == "__main__":
    main()
