"""Steady load on a cluster whose workers are killed all the time: what its clients see of it.

``python -m tests.cluster.load [--seconds 20] [--freeze] [--kill-balancer]`` prints the figures.
Requests are sent at their times, whether or not the ones before are answered, and the latency of
each is counted from the time at which it should have been sent.
"""

import argparse
import os
import random
import signal
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack

from balancer import Client
from tests.support.cluster import Cluster
from tests.support.load import Load, plain_sender

RATE_PER_S = 100
JOB = {"sleep_s": 0.02}
WORKERS = 4
KILL_EVERY_S = 0.5
OPEN_MAX = 256
"""More than become due while a balancer is replaced."""

Fault = tuple[float, Callable[[], None]]
"""When it is due, in seconds from the start, and what it does."""


def offer(
    cluster: Cluster,
    seconds: float,
    faults: Sequence[Fault],
    *,
    by_client: bool = False,
    rate_per_s: int = RATE_PER_S,
    job: Mapping[str, object] = JOB,
) -> Load:
    """Send the job at a steady rate, and inject each fault at its time.

    With ``by_client`` our own client sends. It sends again what a dead balancer held.
    """
    count = int(rate_per_s * seconds)
    with ExitStack() as stack:
        if by_client:
            send = stack.enter_context(Client(cluster.address)).send
        else:
            send = stack.enter_context(plain_sender(cluster.address))
        load = Load(lambda _: send(job), at_once=OPEN_MAX, rate_per_s=rate_per_s, count=count)
        with load:
            for when, inject in sorted(faults, key=lambda fault: fault[0]):
                time.sleep(max(0.0, load.started_at + when - time.monotonic()))
                assert len(load.results) < count, f"the load ended before the fault of {when:g} s"
                inject()
            load.wait()
    return load


def moved(load: Load) -> int:
    """Return how many requests went to another worker."""
    return sum(bool(reply.tried) for reply in load.replies)


class Killer:
    """Picks its victims at random, by the pids that the cluster itself tells."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self._killed: set[int] = set()
        self._frozen: set[int] = set()
        self._cluster = cluster
        self._random = random.Random(seed)

    @property
    def killed(self) -> int:
        return len(self._killed)

    def kill_worker(self) -> None:
        victim = self._victim()
        os.kill(victim, signal.SIGKILL)
        self._killed.add(victim)

    def freeze_worker(self) -> None:
        """One at work, for an idle one might never be asked. It is left alone from then on: to
        find it is the cluster's task."""
        pid = int(self._cluster.wait_for_holder()["pid"])
        self._frozen.add(pid)
        os.kill(pid, signal.SIGSTOP)

    def kill_balancer(self) -> None:
        os.kill(self._cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)

    def _victim(self) -> int:
        workers = self._cluster.look()["workers"]
        pids = {worker["pid"] for worker in workers} - {None} - self._frozen - self._killed
        return int(self._random.choice(sorted(pids)))


def run(seconds: float, *, freeze: bool, kill_balancer: bool, seed: int) -> tuple[Load, int]:
    """Put the load on a new cluster. Return it and the number of killed workers."""
    with Cluster("tests.cluster.jobs:work", "-w", str(WORKERS)) as cluster:
        cluster.wait_for_workers(WORKERS)
        killer = Killer(cluster, seed)
        kills = int(seconds / KILL_EVERY_S) - 1
        faults = [(KILL_EVERY_S * (number + 1), killer.kill_worker) for number in range(kills)]
        if freeze:
            faults.append((seconds / 4 + KILL_EVERY_S / 2, killer.freeze_worker))
        if kill_balancer:
            faults.append((seconds / 2 + KILL_EVERY_S / 2, killer.kill_balancer))
        return offer(cluster, seconds, faults, by_client=kill_balancer), killer.killed


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.cluster.load", description=__doc__)
    parser.add_argument("--seconds", type=float, default=20.0)
    parser.add_argument("--freeze", action="store_true", help="freeze a worker, too")
    parser.add_argument("--kill-balancer", action="store_true", help="kill the balancer, too")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    arguments = parser.parse_args()
    print(
        f"{arguments.seconds:g} s at {RATE_PER_S} requests/s of {JOB['sleep_s'] * 1000:g} ms on "
        f"{WORKERS} workers, a kill every {KILL_EVERY_S * 1000:g} ms (seed {arguments.seed})"
    )
    load, killed = run(
        arguments.seconds,
        freeze=arguments.freeze,
        kill_balancer=arguments.kill_balancer,
        seed=arguments.seed,
    )
    print(f"{load}\n{moved(load)} moved to another worker, {killed} workers killed")
    return 0 if killed and load.endings == {"200": load.sent} else 1


if __name__ == "__main__":
    sys.exit(main())
