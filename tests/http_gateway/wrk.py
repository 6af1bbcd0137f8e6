"""Measure HTTP with wrk in turns with gunicorn and uvicorn, then kill workers of each under load.

Both sides run the same code in the same number of processes. ``apt-get install wrk`` and the extra
``bench`` install the programs.

gunicorn has its default kind of workers (sync). uvicorn uses uvloop if that is installed. wrk
shares the cores with the servers. The rates are medians of the rounds, with the range of the
rounds' ratios. For them, the code returns at once. During the kills, each request takes 20 ms.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections import Counter
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.http_gateway.running import API, gateway
from tests.support.processes import process_tree
from tests.web_apps.servers import cluster, other_server

SCRIPT = Path(__file__).with_suffix(".lua")
KILL_EVERY_S = 1.0


class Row(NamedTuple):
    peer: str
    app: str
    request: tuple[str, ...]
    """The path, the method and the body."""


ROWS = {
    "function": Row(
        "gunicorn", "tests.http_gateway.wsgi:application", ("/echo", "POST", "[640, 480]")
    ),
    "flask": Row("gunicorn", "tests.web_apps.measured:wsgi", ("/items/1", "GET")),
    "fastapi": Row("uvicorn", "tests.web_apps.measured:asgi", ("/items/1", "GET")),
}


def load(server, request, seconds, connections):
    """Run wrk, and return its figures."""
    url = f"http://127.0.0.1:{server.port}{request[0]}"
    options = [f"-c{connections}", "-t1", f"-d{seconds}", "--timeout", "30s", "-s", str(SCRIPT)]
    command = ["wrk", *options, url, "--", *request[1:]]
    printed = subprocess.run(command, check=True, capture_output=True, text=True)
    return json.loads(printed.stdout.splitlines()[-1])


def compare_rates(name, arguments):
    """Load both servers in turns. Print their medians, and the ratios of the rounds."""
    row, workers = ROWS[name], arguments.workers
    if name == "function":
        ours = gateway(API, "-w", str(workers), workers=workers)
    else:
        ours = cluster(row.app, workers=workers)
    with ours as first, other_server(row.peer, row.app, workers) as second:
        rounds = [
            [load(one, row.request, arguments.seconds, arguments.connections) for one in pair]
            for pair in [(first, second)] * (1 + arguments.rounds)
        ][1:]  # the first round warms up
    if any(one["errors"] or one["unanswered"] for pair in rounds for one in pair):
        sys.exit(f"{name}: requests have failed: {rounds}")
    rates = [[one["answers"] / one["seconds"] for one in pair] for pair in rounds]
    for place, server in enumerate(("cluster", row.peer)):
        rate = median(pair[place] for pair in rates)
        p99_ms = median(pair[place]["p99_ms"] for pair in rounds)
        print(f"{name}, {server}: {rate:,.0f} answers a second, p99 {p99_ms:.1f} ms")
    ratios = [ours / theirs for ours, theirs in rates]
    print(
        f"{name}: ratio {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})", flush=True
    )


# --- killing ------------------------------------------------------------------------------------


def workers_of(root, runs):
    """Return the processes that have imported the application, which keeps ``runs`` open."""

    def has_it_open(pid):
        with suppress(OSError):
            return runs in map(os.readlink, Path(f"/proc/{pid}/fd").iterdir())

    return [pid for pid in sorted(process_tree(root)) if pid != root and has_it_open(pid)]


@contextmanager
def killing(root, runs):
    """Kill the oldest worker every second until the end of the block. Yield the list of them."""
    killed, has_ended = [], threading.Event()

    def kill():
        while not has_ended.wait(KILL_EVERY_S):
            with suppress(IndexError, ProcessLookupError):
                os.kill(pid := workers_of(root, runs)[0], signal.SIGKILL)
                killed.append(pid)

    thread = threading.Thread(target=kill)
    thread.start()
    try:
        yield killed
    finally:
        has_ended.set()
        thread.join()


def count_losses(name, server_name, method, arguments):
    """Kill workers under load. Print what was lost, and what ran twice."""
    row, workers = ROWS[name], arguments.workers
    with tempfile.NamedTemporaryFile() as runs:
        env = os.environ | {"RUNS_FILE": runs.name}
        is_ours = server_name == "cluster"
        start = cluster(row.app, workers=workers, env=env)
        with start if is_ours else other_server(row.peer, row.app, workers, env=env) as server:
            server.get("/items/1")
            root = server.cluster.launcher.pid if is_ours else server.pid
            request = "/work", method, "numbered"
            with killing(root, runs.name) as killed:
                figures = load(server, request, arguments.kill_seconds, arguments.connections)
        repeated = sum(count > 1 for count in Counter(runs.read().split()).values())
    print(
        f"{name}, {server_name}, {method}: {len(killed)} workers killed, {figures['answers']:,} "
        f"answers, {figures['errors']} of them errors, {figures['unanswered']} requests without an "
        f"answer, {repeated} run twice",
        flush=True,
    )
    if not killed or not figures["answers"]:
        sys.exit(f"{name}: nothing was measured")


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.http_gateway.wrk", description=__doc__)
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=[*ROWS])
    parser.add_argument("--rounds", type=int, default=10, help="turns of each server; may be 0")
    parser.add_argument("--seconds", type=int, default=3, help="length of a turn")
    parser.add_argument("--kill-seconds", type=int, default=30, help="for each load; may be 0")
    parser.add_argument("--connections", type=int, default=32)
    parser.add_argument("--workers", type=int, default=4, help="processes of each server")
    arguments = parser.parse_args()
    if shutil.which("wrk") is None or not all(map(find_spec, ("gunicorn", "flask", "fastapi"))):
        sys.exit(__doc__)
    for name in arguments.rows if arguments.rounds else ():
        compare_rates(name, arguments)
    for name in [*filter("function".__ne__, arguments.rows)] if arguments.kill_seconds else ():
        for server_name in ("cluster", ROWS[name].peer):
            for method in ("GET", "POST"):
                count_losses(name, server_name, method, arguments)


if __name__ == "__main__":
    main()
