"""The faults that a row can inject into its cluster."""

import os
import random
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count, takewhile
from pathlib import Path

from tests.support.clients import Asker, Record
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.cluster_processes import children_of, held, templates_of
from tests.support.waiting import PATIENCE_S, wait_until

CRASH_AFTER_S = 0.005


class Injector:
    """Injects faults into one cluster, and remembers what it has done."""

    def __init__(self, cluster: LaunchedCluster, asker: Asker, record: Record, seed: int) -> None:
        """``asker`` sends the bad requests, on a connection that the load does not use."""
        self.killed_workers: set[int] = set()
        self.bad_requests: dict[str, int] = {}
        """The asker's number of each, by its name in the record."""
        self._frozen_workers: set[int] = set()
        self._cluster = cluster
        self._launcher = cluster.launcher.pid
        self._asker = asker
        self._record = record
        self._random = random.Random(seed)

    def kill_busy_worker(self) -> None:
        self._kill_worker(self._oldest_busy_worker())

    def kill_random_worker(self) -> None:
        """Kill a worker in any state, also one that is idle or starting."""
        self._kill_worker(self._random.choice(wait_until(self._workers, what="a worker")))

    def freeze_busy_worker(self) -> None:
        """Stop a worker. No later fault chooses it: the cluster must find it by itself."""
        pid = self._oldest_busy_worker()
        _send(pid, signal.SIGSTOP)
        self._frozen_workers.add(pid)

    def resume_workers(self) -> None:
        while self._frozen_workers:
            _send(self._frozen_workers.pop(), signal.SIGCONT)

    def send_segfaulting_request(self) -> None:
        self._send_bad_request(segfaults=True, sleep_s=CRASH_AFTER_S)

    def send_crashing_request(self) -> None:
        """Its workers end by SIGKILL, which the balancer cannot tell from a kill from outside."""
        self._send_bad_request(do="crash", sleep_s=CRASH_AFTER_S)

    def send_hanging_request(self) -> None:
        self._send_bad_request(sleep_s=1_000_000.0)

    def kill_balancer(self) -> None:
        os.kill(children_of(self._launcher, "balancer.router")[0], signal.SIGKILL)

    def reload(self) -> None:
        os.kill(self._launcher, signal.SIGHUP)

    def kill_template(self) -> None:
        os.kill(self._template(), signal.SIGKILL)

    def freeze_template(self) -> None:
        os.kill(self._template(), signal.SIGSTOP)

    def kill_loading_template(self) -> None:
        """Kill the template, and its replacement as soon as that is there."""
        old = self._template()
        os.kill(old, signal.SIGKILL)
        wait_until(lambda: self._template() != old, what="a new template")
        self.kill_template()

    def kill_forking_template(self, after_s: float) -> None:
        """Kill a worker, and the template so long after the launcher has reaped that worker."""
        template = self._template()
        worker = self._oldest_busy_worker()
        self._kill_worker(worker)
        deadline = time.monotonic() + PATIENCE_S
        while Path(f"/proc/{worker}").exists() and time.monotonic() < deadline:
            time.sleep(0.0002)  # a fork takes less time than a step of wait_until
        time.sleep(after_s)
        os.kill(template, signal.SIGKILL)

    def _kill_worker(self, pid: int) -> None:
        if _send(pid, signal.SIGKILL):
            self.killed_workers.add(pid)

    def _send_bad_request(self, **job: object) -> None:
        name = f"bad request {len(self.bad_requests)}"
        request = {"name": name, "record": self._record.path, **job}
        self.bad_requests[name] = self._asker.send(request)

    def _workers(self, state: str | None = None) -> list[int]:
        """Return the pids of the workers that no fault has hit, the oldest first."""
        workers = self._cluster.look()["workers"]
        pids = {worker["pid"] for worker in workers if state in (None, worker["state"])}
        pids -= self.killed_workers | self._frozen_workers
        return [pid for pid in children_of(self._launcher, "balancer.worker") if pid in pids]

    def _oldest_busy_worker(self) -> int:
        """The oldest, so that each has its turn. The load might never reach an idle one."""
        return wait_until(lambda: self._workers("busy"), what="a busy worker")[0]

    def _template(self) -> int:
        return wait_until(lambda: templates_of(self._launcher), what="a template")[0]


def _send(pid: int, number: signal.Signals) -> bool:
    """Send the signal. Return False if the process is gone."""
    with held(pid) as target:
        return target.send(number)


@dataclass(frozen=True, slots=True)
class Fault:
    inject: Callable[[Injector], None]
    at_s: float
    """Seconds from the start of the load."""
    every_s: float | None = None
    """If set, the fault is repeated until the load ends."""
    after_requests: int = 0
    """It is skipped unless so many requests have ended since the last fault."""

    def times_s(self, seconds: float) -> list[float]:
        """Return when it is due in a load of that length."""
        if self.every_s is None:
            return [self.at_s]
        return list(takewhile(lambda at_s: at_s < seconds, count(self.at_s, self.every_s)))
