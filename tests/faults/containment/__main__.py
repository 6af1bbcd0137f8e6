"""See what bad requests leave behind, and measure the limits.

It sends good and bad requests to real ffmpeg and Chromium, and looks for processes and directories
that are left. It also measures the memory limit, and how long a handler outlives the end of its
attempt. It needs Linux, and for ``programs`` also ffmpeg and chromium.
"""

import argparse
import os
import random
import re
import signal
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil

from balancer import Client
from tests.support.cluster import LaunchedCluster
from tests.support.containment.clusters import JOBS, LIMIT, local, next_worker, submit, worker_of
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until

FAULTS = ("hang", "segfault", "cancel", "kill", "memory")
REQUESTS = [
    *[("ffmpeg", "")] * 166,
    *[("chromium", "")] * 4,
    *[("ffmpeg", fault) for fault in FAULTS] * 5,
    *[("chromium", fault) for fault in FAULTS],
]
IDLE_S = 10.0


def programs(folder: Path) -> bool:
    """Send good and bad requests to ffmpeg and Chromium, and look for what is left."""
    (scratch := folder / "tmp").mkdir()
    requests = random.Random(1).sample(REQUESTS, len(REQUESTS))
    options = ("tests.faults.containment.converters:convert", "-w", "4", "--preload")
    with (
        LaunchedCluster(*options, "--memory-limit=600MiB", env={"TMPDIR": str(scratch)}) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
        ThreadPoolExecutor(3) as callers,
    ):
        files = [folder / f"signal-{number}" for number in range(len(requests))]
        endings = Counter(callers.map(lambda one, file: _send(client, *one, file), requests, files))
        time.sleep(3)
        cluster.wait_for_workers(4)
        processes = _programs_with(scratch)
        left = [one.name for one in scratch.iterdir()]
        print(f"restarts: {cluster.look()['restarts']}")
    left = [name for name in left if name.startswith(("failover-", "hang-", "cancel-"))]
    print(f"{len(requests)} requests: {dict(endings)}")
    print(f"processes left: {processes}; directories left: {left}")
    return not (processes or left or endings["wrong"])


def _send(client: Client, program: str, fault: str, signal_file: Path) -> str:
    request = {"program": program, "fault": fault, "signal_file": str(signal_file)}
    limit_s = {"ffmpeg": 1.0, "chromium": 4.0}[program] if fault == "hang" else PATIENCE_S / 2
    call = client.submit(request, once=bool(fault), try_timeout=limit_s)
    if fault in ("cancel", "kill"):
        pid = int(wait_until(lambda: signal_file.exists() and signal_file.read_text()))
        if fault == "cancel":
            return fault if call.cancel() else "wrong"
        os.kill(pid, signal.SIGKILL)
    error = call.exception()
    is_right = bool(error) == bool(fault) and ("memory" in str(error)) == (fault == "memory")
    return (fault or "answered") if is_right else "wrong"


def _programs_with(scratch: Path) -> list[str]:
    """Return the processes whose command line names the directory."""
    found = psutil.process_iter(["cmdline"], ad_value=[])
    lines = [" ".join(one.info["cmdline"] or []) for one in found]
    return [line[:80] for line in lines if str(scratch) in line]


def memory(folder: Path) -> bool:
    """Measure how far a request passes the limit, and what the limit costs idle workers."""
    with local(f"{JOBS}:Jobs", "-w", "8", "--preload", *LIMIT, env={"MODEL_MIB": "500"}) as site:
        site.cluster.wait_for_workers(8)
        launcher = site.cluster.launcher.pid
        before_s = _cpu_s(launcher)
        time.sleep(IDLE_S)
        share = (_cpu_s(launcher) - before_s) / IDLE_S
        deaths = site.cluster.look()["restarts"].get("memory", 0)
        for _ in range(5):
            submit(site, "use_memory", folder, "itself", once=True).exception()
        found = [int(mib) - 100 for mib in re.findall(r"(\d+) MiB of .* follows", site.log())]
    print(f"8 idle workers that share 500 MiB, under a limit of 100 MiB: {deaths} were killed")
    print(f"their launcher takes {share:.2%} of a core")
    print(f"requests that take 1 GB a second were found {found} MiB above the limit")
    return not deaths and share <= 0.02 and len(found) == 5 and max(found) <= 300


def _cpu_s(pid: int) -> float:
    return int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e9


def stubborn(folder: Path) -> bool:
    """Measure how long a handler that does not unwind lives after its end."""
    took_s = {}
    with local(f"{JOBS}:Jobs") as site:
        for how in ("in a bare except", "in finally", "in C"):
            (own := folder / how).mkdir()
            call = submit(site, "hang", own, how)
            pid = worker_of(own)
            time.sleep(0.1)
            ended_at = time.monotonic()
            call.cancel()
            wait_until(lambda pid=pid: not is_alive(pid))
            took_s[how] = round(time.monotonic() - ended_at, 2)
            next_worker(site, pid)
    print(f"seconds from the end of a hang to that of its process: {took_s}")
    return max(took_s.values()) <= 2


def main() -> int:
    rows = {row.__name__: row for row in (programs, memory, stubborn)}
    parser = argparse.ArgumentParser(prog="python -m tests.faults.containment", description=__doc__)
    parser.add_argument("--rows", nargs="+", choices=rows, default=[*rows])
    failed = []
    for name in parser.parse_args().rows:
        with tempfile.TemporaryDirectory() as folder:
            if not rows[name](Path(folder)):
                failed.append(name)
    print(f"failed: {', '.join(failed)}" if failed else "all limits are kept")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
