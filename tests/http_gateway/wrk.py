"""Measure the gateway and gunicorn in turns with wrk, then kill workers of each under load.

Both run the same function in the same number of processes. ``apt-get install wrk`` and the extra
``bench`` install the programs.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from statistics import median

from tests.benchmarks.processes import cpu_s_of
from tests.http_gateway.running import API, gateway
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import PROJECT, process_tree
from tests.support.waiting import wait_until

SCRIPT = Path(__file__).with_suffix(".lua")
KILL_EVERY_S = 0.5
KILL_ROUND_S = 5
SHORT, LONGER = "0", "0.004"
"""Seconds that the function sleeps. In the longer time, a kill often hits a request."""


@dataclass(frozen=True, slots=True)
class Server:
    """A server that answers ``/sleep``."""

    port: int
    root: int
    """The process that has started all others."""
    busy_workers: Callable[[], list[int]]

    def cpu_s(self) -> float:
        return sum(cpu_s_of(process_tree(self.root)).values())


@dataclass(slots=True)
class Figures:
    """The sum of several loads."""

    answers: int = 0
    seconds: float = 0.0
    not_200: int = 0
    unanswered: int = 0

    @property
    def rate(self) -> float:
        return self.answers / self.seconds

    def add(self, server: Server, body: str, seconds: int, connections: int) -> None:
        """Send this body for so many seconds."""
        url = f"http://127.0.0.1:{server.port}/sleep"
        options = [f"-c{connections}", "-t1", f"-d{seconds}", "--timeout", "30s", "-s", str(SCRIPT)]
        command = ["wrk", *options, url, "--", body]
        printed = subprocess.run(command, check=True, capture_output=True, text=True)
        found = json.loads(printed.stdout.splitlines()[-1])
        self.answers += found["answers"]
        self.seconds += found["seconds"]
        self.not_200 += found["not_200"]
        self.unanswered += found["unanswered"]


# --- servers ------------------------------------------------------------------------------------


@contextmanager
def our_gateway(workers: int) -> Iterator[Server]:
    with gateway(API, "-w", str(workers), workers=workers) as running:

        def busy() -> list[int]:
            found = running.cluster.look()["workers"]
            return [worker["pid"] for worker in found if worker["state"] == "busy"]

        yield Server(running.port, running.cluster.launcher.pid, busy)


@contextmanager
def gunicorn(workers: int) -> Iterator[Server]:
    port = free_port()
    options = ["--workers", str(workers), "--bind", f"127.0.0.1:{port}", "--log-level", "critical"]
    command = [sys.executable, "-m", "gunicorn", *options, "tests.http_gateway.wsgi:application"]
    with subprocess.Popen(command, cwd=PROJECT) as process:
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")

        def workers_now() -> list[int]:
            return [int(pid) for pid in children.read_text().split()]

        def answers() -> bool:
            with suppress(OSError):
                return HttpClient(port).post("/sleep", 0).status == 200
            return False

        try:
            wait_until(answers, what="an answer of gunicorn")
            yield Server(port, process.pid, workers_now)
        finally:
            process.terminate()


Start = Callable[[int], AbstractContextManager[Server]]
SERVERS: dict[str, Start] = {"gateway": our_gateway, "gunicorn": gunicorn}


# --- measuring ----------------------------------------------------------------------------------


@contextmanager
def killing(server: Server) -> Iterator[list[int]]:
    """Kill a worker again and again until the end of the block. Yield the growing list of them."""
    killed: list[int] = []
    has_ended = threading.Event()

    def kill() -> None:
        while not has_ended.wait(KILL_EVERY_S):
            if busy := server.busy_workers():
                killed.append(busy[len(killed) % len(busy)])
                with suppress(ProcessLookupError):
                    os.kill(killed[-1], signal.SIGKILL)

    thread = threading.Thread(target=kill)
    thread.start()
    try:
        yield killed
    finally:
        has_ended.set()
        thread.join()


def compare_rates(arguments: argparse.Namespace) -> None:
    """Load both servers in turns. Print what each answered in a second, and at which cost."""
    rates: dict[str, list[float]] = {name: [] for name in SERVERS}
    costs_ms: dict[str, list[float]] = {name: [] for name in SERVERS}
    with ExitStack() as stack:
        servers = {
            name: stack.enter_context(start(arguments.workers)) for name, start in SERVERS.items()
        }
        for _ in range(arguments.rounds):
            for name, server in servers.items():
                figures, before_s = Figures(), server.cpu_s()
                figures.add(server, SHORT, arguments.seconds, arguments.connections)
                rates[name].append(figures.rate)
                costs_ms[name].append(1000 * (server.cpu_s() - before_s) / figures.answers)
    for name in SERVERS:
        print(
            f"{name}: {median(rates[name]):,.0f} answers a second, each with "
            f"{median(costs_ms[name]):.2f} ms of processor time (medians)"
        )
    ratios = [ours / theirs for ours, theirs in zip(*rates.values(), strict=True)]
    print(f"ratio: {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})", flush=True)


def count_losses(name: str, start: Start, arguments: argparse.Namespace) -> None:
    """Kill workers until the server has given enough answers, or no more of them, and print what
    was lost."""
    figures = Figures()
    with start(arguments.workers) as server, killing(server) as killed:
        before = -1
        while before < figures.answers < arguments.requests:
            before = figures.answers
            figures.add(server, LONGER, KILL_ROUND_S, arguments.connections)
    print(
        f"{name}: {len(killed)} workers killed, {figures.answers:,} answers, "
        f"{figures.not_200} of them not 200, {figures.unanswered} requests without an answer",
        flush=True,
    )
    if not killed or not figures.answers:
        sys.exit(f"{name}: nothing was measured")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.http_gateway.wrk", description=__doc__)
    parser.add_argument("--requests", type=int, default=20_000, help="answers while workers die")
    parser.add_argument("--rounds", type=int, default=5, help="turns of each server")
    parser.add_argument("--seconds", type=int, default=5, help="length of a turn")
    parser.add_argument("--connections", type=int, default=32)
    parser.add_argument("--workers", type=int, default=4, help="processes of each server")
    arguments = parser.parse_args()
    if shutil.which("wrk") is None or find_spec("gunicorn") is None:
        sys.exit(__doc__)
    compare_rates(arguments)
    for name, start in SERVERS.items():
        count_losses(name, start, arguments)


if __name__ == "__main__":
    main()
