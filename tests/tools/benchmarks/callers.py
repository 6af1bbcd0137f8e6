"""``python -m tests.tools.benchmarks.callers``: many asyncio tasks or threads on one client.

Each caller sends 100 bytes and waits for their echo from one of 4 workers. All clusters run at the
same time, and the loads take turns. The result is the median of the rounds, and of their ratios.
NATS needs ``nats-server`` and the package nats-py; its workers are 4 processes in a queue group.
"""

import argparse
import statistics
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.ports import free_port
from tests.support.processes import PROJECT
from tests.support.statistics_of_rounds import with_range
from tests.tools.benchmarks.compare_commits import checkout
from tests.tools.benchmarks.contestants import ECHO

LOADS = ("tasks 1", "tasks 64", "threads 16", "map 64")
_CALLERS = str(Path(__file__).with_name("callers_load.py"))


@contextmanager
def _running(*command: str, tree: Path = PROJECT) -> Iterator[None]:
    with subprocess.Popen(command, cwd=tree, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()


def _start_cluster(stack: ExitStack, tree: Path) -> str:
    address = f"tcp://127.0.0.1:{(port := free_port())}"
    options = ["-w", "4", "--bind", address, "--name", f"callers-{port}"]
    stack.enter_context(_running(sys.executable, "run_cluster.py", ECHO, *options, tree=tree))
    return address


def _start_nats(stack: ExitStack) -> str:
    address = f"nats://127.0.0.1:{(port := free_port())}"
    stack.enter_context(_running("nats-server", "-a", "127.0.0.1", "-p", str(port)))
    for _ in range(4):
        stack.enter_context(_running(sys.executable, _CALLERS, address, "worker"))
    return address


def _rate(tree: Path, address: str, load: str) -> float:
    # With the text as its program, Python imports the package of its working directory.
    command = [sys.executable, "-c", Path(_CALLERS).read_text(), address, *load.split()]
    return float(subprocess.check_output(command, cwd=tree))


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.benchmarks.callers", description=__doc__
    )
    parser.add_argument("--commit", help="compare with the client and the cluster of this commit")
    parser.add_argument("--nats", action="store_true", help="compare the tasks with nats-py")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--loads", nargs="+", default=LOADS, choices=LOADS)
    arguments = parser.parse_args()
    rates = defaultdict(list)
    with ExitStack() as stack:
        peers = {"here": (PROJECT, _start_cluster(stack, PROJECT))}
        if arguments.commit:
            tree = stack.enter_context(checkout(arguments.commit))
            peers[arguments.commit] = tree, _start_cluster(stack, tree)
        if arguments.nats:
            peers["nats-py"] = PROJECT, _start_nats(stack)
        for number in range(arguments.rounds):
            for load in arguments.loads:
                for name, peer in [*peers.items()][:: -1 if number % 2 else 1]:
                    if name != "nats-py" or load.startswith("tasks"):
                        rates[load, name].append(_rate(*peer, load))
    for (load, name), rounds in rates.items():
        ratio = statistics.median(a / b for a, b in zip(rates[load, "here"], rounds, strict=True))
        print(f"{load:11} {name:9} {statistics.median(rounds):7,.0f} a second  ratio {ratio:.2f}")
    if {"threads 16", "map 64"} <= set(arguments.loads):
        turns = zip(rates["threads 16", "here"], rates["map 64", "here"], strict=True)
        print(f"threads, relative to map: {with_range([a / b for a, b in turns])}")


if __name__ == "__main__":
    main()
