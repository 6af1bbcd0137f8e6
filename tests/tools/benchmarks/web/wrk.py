"""Measure HTTP with wrk in turns with other servers, then kill workers of each under load.

Both sides run the same code in the same number of processes. ``apt-get install wrk`` and the extra
``bench`` install the programs.

gunicorn has its default kind of workers (sync). uvicorn uses uvloop if that is installed. mosec
waits 1 ms for a batch, its shortest time. wrk shares the cores with the servers. The rates are
medians of the rounds, and the ratio is the median of the rounds' ratios, with their range.
For them, the code returns at once. During the kills, each request takes 20 ms.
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
import time
import uuid
from collections import Counter
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.support.http import HttpClient
from tests.support.measured_processes import cpu_s_of
from tests.support.ports import free_port
from tests.support.processes import PROJECT, process_tree, running
from tests.support.statistics_of_rounds import with_range
from tests.support.waiting import wait_until
from tests.support.web.gateway import API, gateway
from tests.support.web.servers import other_server
from tests.tools.benchmarks.compare_commits import checkout
from tests.tools.benchmarks.web.model_server import BATCH_MAX

SCRIPT = Path(__file__).with_suffix(".lua")
KILL_EVERY_S = 1.0
IDLE_FOR_S = 0.05


class Row(NamedTuple):
    peer: str
    app: str
    request: tuple[str, ...]
    """The path, the method and the body."""
    ours: tuple[str, ...] = ()
    """The arguments of a cluster that does not serve ``app`` as a web application."""
    kills: str = ""
    """The code for the kills."""


MODEL, WEB = "tests.tools.benchmarks.web.model_server", "tests.tools.benchmarks.web.measured"
BODY = "POST", "[640, 480]"
BATCHES = f"{MODEL}:Batches", "--batch-max", str(BATCH_MAX)
ROWS = {
    "function": Row(
        "gunicorn", "tests.tools.benchmarks.web.wsgi:application", ("/echo", *BODY), (API,)
    ),
    "flask": Row("gunicorn", f"{WEB}:wsgi", ("/items/1", "GET"), kills=f"{WEB}:wsgi"),
    "fastapi": Row("uvicorn", f"{WEB}:asgi", ("/items/1", "GET"), kills=f"{WEB}:asgi"),
    "model": Row("mosec", f"{MODEL}:Echo", ("/", *BODY), (f"{MODEL}:Echo",), f"{MODEL}:Work"),
    "batches": Row("mosec", f"{MODEL}:Batches", ("/", *BODY), BATCHES),
}


def our_server(row, workers, **options):
    options["bind"] = f"ipc://{tempfile.gettempdir()}/{uuid.uuid4().hex}"  # as by default
    return gateway(*row.ours or ("--app", row.app), "-w", str(workers), workers=workers, **options)


def request_for(server_name, request):
    return ("/inference", *request[1:]) if server_name == "mosec" else request


@contextmanager
def earlier_server(commit, row, workers):
    """Yield a client for a cluster of an earlier commit, with the handlers of this one."""
    with checkout(commit) as tree:
        shutil.copytree(PROJECT / "tests", tree / "tests", dirs_exist_ok=True)
        client = HttpClient(free_port())
        options = f"-w {workers} --http 127.0.0.1:{client.port} --name wrk-{client.port}".split()
        code = row.ours or ("--app", row.app)
        command = [sys.executable, "run_cluster.py", *code, *options, "--bind", f"ipc://{tree}/s"]
        with (
            tempfile.NamedTemporaryFile() as log,
            running(command, cwd=tree, stdout=log, stderr=log),
        ):
            wait_until(lambda: "ready on" in Path(log.name).read_text())
            yield client


def load(server, request, seconds, connections):
    """Run wrk, and return its figures once the servers are idle again."""
    url = f"http://127.0.0.1:{server.port}{request[0]}"
    options = [f"-c{connections}", "-t1", f"-d{seconds}", "--timeout", "30s", "-s", str(SCRIPT)]
    command = ["wrk", *options, url, "--", *request[1:]]
    printed = subprocess.run(command, check=True, capture_output=True, text=True)
    # wrk hangs up on its open requests, but uvicorn still runs them. That work must not slow down
    # the next server's turn.
    wait_until(_are_servers_idle, what="the end of the abandoned requests")
    return json.loads(printed.stdout.splitlines()[-1])


def _are_servers_idle():
    """Return True if the processes that this one has started use less than half a core."""
    before_s = cpu_s_of(process_tree(os.getpid()) - {os.getpid()})
    time.sleep(IDLE_FOR_S)
    used_s = sum(now_s - before_s[pid] for pid, now_s in cpu_s_of(before_s).items())
    return used_s < IDLE_FOR_S / 2


def compare_rates(name, arguments):
    """Load both servers in turns. Print their medians, and the ratio."""
    row, workers = ROWS[name], arguments.workers
    peer = arguments.commit or row.peer
    other = other_server(row.peer, row.app, workers)
    if arguments.commit:
        other = earlier_server(arguments.commit, row, workers)
    with our_server(row, workers) as first, other as second:
        turns = [(first, row.request), (second, request_for(peer, row.request))]
        for connections in arguments.connections:
            rounds = [
                [load(*turn, arguments.seconds, connections) for turn in turns]
                for _ in range(2 + arguments.rounds)
            ][2:]  # the first rounds warm up
            print_rates(f"{name} on {connections}", peer, rounds)


def print_rates(name, peer, rounds):
    if any(one["errors"] or one["unanswered"] for pair in rounds for one in pair):
        sys.exit(f"{name}: requests have failed: {rounds}")
    rates = [[one["answers"] / one["seconds"] for one in pair] for pair in rounds]
    medians = [median(side) for side in zip(*rates, strict=True)]
    for place, server in enumerate(("cluster", peer)):
        p99_ms = median(pair[place]["p99_ms"] for pair in rounds)
        print(f"{name}, {server}: {medians[place]:,.0f} answers a second, p99 {p99_ms:.1f} ms")
    print(f"{name}: ratio {with_range([ours / theirs for ours, theirs in rates])}", flush=True)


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
        start = our_server(row._replace(ours=row.ours and (row.kills,)), workers, env=env)
        with start if is_ours else other_server(row.peer, row.kills, workers, env=env) as server:
            root = server.cluster.launcher.pid if is_ours else server.pid
            wait_until(lambda: len(workers_of(root, runs.name)) >= workers, what="workers")
            request = request_for(server_name, ("/" if row.ours else "/work", method, "numbered"))
            with killing(root, runs.name) as killed:
                figures = load(server, request, arguments.kill_seconds, max(arguments.connections))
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
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.benchmarks.web.wrk", description=__doc__
    )
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=[*ROWS])
    parser.add_argument("--rounds", type=int, default=10, help="turns of each server; may be 0")
    parser.add_argument("--seconds", type=int, default=3, help="length of a turn")
    parser.add_argument("--kill-seconds", type=int, default=30, help="for each load; may be 0")
    parser.add_argument("--connections", type=int, nargs="+", default=[32])
    parser.add_argument("--commit", help="compare the rates with this commit instead")
    parser.add_argument("--workers", type=int, default=4, help="processes of each server")
    arguments = parser.parse_args()
    if shutil.which("wrk") is None or not all(map(find_spec, ("gunicorn", "flask", "mosec"))):
        sys.exit(__doc__)
    for name in arguments.rows if arguments.rounds else ():
        compare_rates(name, arguments)
    for name in [one for one in arguments.rows if ROWS[one].kills and arguments.kill_seconds]:
        for server_name in ("cluster", ROWS[name].peer):
            for method in ("POST",) if ROWS[name].ours else ("GET", "POST"):
                count_losses(name, server_name, method, arguments)


if __name__ == "__main__":
    main()
