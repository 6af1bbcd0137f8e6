"""Start a cluster with a key and a remote worker on loopback, and make broken connections to both.

No process may restart, a good client must get every answer, and memory and descriptors must return.
"""

import argparse
import os
import re
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from random import Random

import numpy

from balancer.client import Client
from balancer.protocol.net.keys.curve import new_secret
from tests.faults.fuzz import samples
from tests.faults.fuzz.broken_peers import KINDS, BrokenPeers
from tests.faults.fuzz.jobs import FORBIDDEN
from tests.support.cluster import LaunchedCluster
from tests.support.machines.key_files import write_keys
from tests.support.ports import free_address
from tests.support.processes import process_tree, running
from tests.support.waiting import PATIENCE_S, sample_until, wait_until

GROWTH_MIB_MAX = 8
"""For each process. Allocators keep some freed memory."""
LOG_LINES_PER_MINUTE_MAX = 40
PATIENT = ("--deadline", f"{2 * PATIENCE_S:g}", "--try-timeout", f"{PATIENCE_S:g}")
MODULE = re.compile(r"workers|balancer\.[\w.]+")


@contextmanager
def remote_worker(address, key, log):
    command = [
        "-m",
        "balancer.worker",
        "tests.faults.fuzz.jobs:echo",
        "--bind",
        address,
        "--key",
        key,
    ]
    with (
        open(log, "w") as file,
        running([sys.executable, *command], stdout=file, stderr=file) as worker,
    ):
        wait_until(lambda: address in log.read_text(), what="the worker listens")
        yield worker


def usage(roots):
    """Return MiB of resident memory and open descriptors, by the id and module of each process."""
    found = {}
    for pid in sorted(pid for root in roots for pid in process_tree(root.pid)):
        with suppress(OSError):
            words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
            name = next(filter(MODULE.fullmatch, words), "launcher")
            pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
            size_mib = pages * os.sysconf("SC_PAGESIZE") / 2**20
            found[pid, name] = size_mib, len(os.listdir(f"/proc/{pid}/fd"))
    return found


def changes(before, after):
    """Return what has not returned to its earlier state."""
    if before.keys() != after.keys():
        return [f"processes have ended or started: {sorted(before.keys() ^ after.keys())}"]
    return [
        f"{process} has kept memory or descriptors: {before[process]} became {after[process]}"
        for process, (size_mib, descriptors) in before.items()
        if after[process][0] > size_mib + GROWTH_MIB_MAX or after[process][1] > descriptors
    ]


def ask_until(is_over, address, key):
    """Count the outcomes of good requests. Each tenth needs a new connection."""
    outcomes = Counter()
    while not outcomes or not is_over.is_set():
        with Client(address, key=key, timeout=PATIENCE_S) as client:
            for number in range(10):
                reply = client.send(number)
                outcomes["answered" if reply.body == [number] else str(reply)] += 1
                is_over.wait(0.02)
    return outcomes


def flood(count, seed, secret, cluster_address, worker_address):
    """Make ``count`` broken connections to each address."""
    dice = Random(seed)
    ports = [int(address.rpartition(":")[2]) for address in (cluster_address, worker_address)]
    with closing(BrokenPeers(dice, secret)) as peers:
        for number in range(count):
            kind = KINDS[number % len(KINDS)]
            peers.connect(kind, ports[0], samples.request)
            peers.connect(kind, ports[1], lambda dice: [b"", *samples.task(dice)])


def run(folder, count, seed=0):
    """Print the figures, and return the problems."""
    key, address = write_keys(folder / "key", secret := new_secret()), free_address()
    config, log, is_over = folder / "cluster.toml", folder / "worker.log", threading.Event()
    config.write_text(f'[[pool]]\nname = "remote"\nendpoints = ["{address}"]')
    with (
        remote_worker(address, key, log) as worker,
        LaunchedCluster("--config", str(config), "--key", key, *PATIENT) as cluster,
        Client(cluster.address, key=key, timeout=PATIENCE_S) as client,
        ThreadPoolExecutor(1) as thread,
    ):
        cluster.wait_for_workers(1)
        client.call(numpy.zeros(2))  # the worker imports NumPy for it
        before, began_at = usage(roots := (cluster.launcher, worker)), time.monotonic()
        good_client = thread.submit(ask_until, is_over, cluster.address, key)
        try:
            flood(count, seed, secret, cluster.address, address)
        finally:
            is_over.set()
        outcomes, took_s = good_client.result(), time.monotonic() - began_at
        after = sample_until(lambda: usage(roots), lambda now: not changes(before, now))
        logs = f"{cluster.log()}\n{log.read_text()}"
    # Requests come from peers with the key, so the limit for refused peers does not apply to them.
    logs = re.sub(r".* request \S+ answered .*\n", "", logs)
    print(f"{count:,} connections of {len(KINDS)} kinds to each of 2 ports in {took_s:.0f} s")
    print(f"good client: {dict(outcomes)}; log lines, without requests: {len(logs.splitlines())}")
    _print_usage(before, after)
    failed = [f"a good request ended as {one}" for one in outcomes if one != "answered"]
    return changes(before, after) + failed + _log_problems(logs, took_s)


def _print_usage(before, after):
    for process in sorted(before.keys() & after.keys()):
        (old_mib, old), (new_mib, new) = before[process], after[process]
        print(f"{process[1]:<24} {old_mib:5.1f} → {new_mib:5.1f} MiB, {old} → {new} descriptors")


def _log_problems(logs, took_s):
    is_long = len(logs.splitlines()) > LOG_LINES_PER_MINUTE_MAX * (1 + took_s // 60)
    if is_long or FORBIDDEN in logs or "Traceback" in logs:
        return [f"the logs are too long, or show an error:\n{logs[:8000]}"]
    return []


def main():
    parser = argparse.ArgumentParser("python -m tests.faults.fuzz.connections", description=__doc__)
    parser.add_argument("--count", type=int, default=20_000, help="connections to each port")
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    if options.count < len(KINDS):
        parser.error(f"--count must be at least {len(KINDS)}, for one connection of each kind")
    with tempfile.TemporaryDirectory() as folder:
        problems = run(Path(folder), options.count, options.seed)
    for problem in problems:
        print(f"FAILED: {problem}")
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
