"""Kill a cluster's workers one after another during a benchmark, to measure failover.

This runs on a thread of its own, so that the load is not delayed while the cluster is queried.
"""

import threading
from collections import deque
from collections.abc import Mapping, Sequence
from itertools import count
from time import monotonic
from typing import Any

from balancer.cli.bench.results import RunStats
from balancer.protocol.control.queries import NotRunning, ask
from balancer.protocol.control.readiness import IN_ROTATION

NO_CLUSTER = "the cluster did not answer the command"
NO_WORKER = "no worker was in rotation"
NO_PROCESS = "the worker had already exited"
ANSWER_TIMEOUT_S = 2.0

Worker = Mapping[str, Any]


class WorkerKiller(threading.Thread):
    """A thread that kills the workers of a cluster one after another, at fixed intervals."""

    def __init__(self, cluster: str, every_s: float, duration_s: float, started_at: float) -> None:
        super().__init__(daemon=True)
        self._cluster = cluster
        self._every_s = every_s
        self._duration_s = duration_s
        self._started_at = started_at
        self._last = ""
        self._must_stop = threading.Event()
        self._done: deque[tuple[float, str]] = deque()
        """The kills that this thread has tried, until ``record_kills`` moves them into the
        statistics. Each has its time since the start, and why it failed, or "" if it succeeded."""

    def stop(self) -> None:
        """Stop the thread. After this returns, no worker is killed."""
        self._must_stop.set()
        self.join()

    def record_kills(self, stats: RunStats) -> None:
        while self._done:
            at_s, error = self._done.popleft()
            if error:
                stats.missed_kills[error] += 1
            else:
                stats.record_kill(at_s)

    def run(self) -> None:
        for number in count(1):
            due_s = number * self._every_s
            pause_s = self._started_at + due_s - monotonic()
            # No kill at the end of the run: no requests would follow that could show its effect.
            if due_s >= self._duration_s or self._must_stop.wait(max(0.0, pause_s)):
                return
            error = self._kill_next()
            self._done.append((monotonic() - self._started_at, error))

    def _kill_next(self) -> str:
        """Kill the next worker. Return "" on success, or the reason why it was not killed."""
        try:
            workers = ask(self._cluster, "status", ANSWER_TIMEOUT_S)["workers"]
            if (victim := next_victim(workers, self._last)) is None:
                return NO_WORKER
            self._last = victim["name"]
            return kill(self._cluster, victim["name"])
        except NotRunning:
            return NO_CLUSTER


def next_victim(workers: Sequence[Worker], last: str) -> Worker | None:
    """Return the worker to kill next: the first one after the worker named ``last`` that is idle or
    busy and has a pid. The search wraps around at the end of the list. Return None if there is
    none."""
    names = [worker["name"] for worker in workers]
    start = names.index(last) + 1 if last in names else 0
    in_turn = [*workers[start:], *workers[:start]]
    return next((w for w in in_turn if w["state"] in IN_ROTATION and w["pid"]), None)


def kill(cluster: str, worker: str) -> str:
    """Kill the worker with SIGKILL, and return "" or the reason why it was not killed.

    The cluster is asked to send the signal itself, so that its log names ``bench`` as the cause.
    Raises NotRunning if there is no cluster.
    """
    reply = ask(cluster, "kill", ANSWER_TIMEOUT_S, worker=worker, by="bench")
    if "error" in reply:
        return str(reply["error"])
    return "" if reply["changed"] else NO_PROCESS
