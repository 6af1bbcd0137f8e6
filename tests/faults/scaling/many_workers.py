"""Kill all workers of a large cluster at once, and then restart it, both under load.

For each phase, this prints the longest time in which ``status`` got no answer. An answer without
the balancer's figures counts as none. The exit code is 1 if a request is lost, if the balancer is
replaced, or if a worker fails that was not killed."""

import argparse
import os
import signal
import sys
import time
from collections.abc import Callable
from typing import Any

from balancer.client import Client
from balancer.protocol.control.queries import ask
from tests.support.cluster import LaunchedCluster
from tests.support.load import Load
from tests.support.waiting import PATIENCE_S

PHASE_S_MAX = 600
LOOK_INTERVAL_S = 0.1
JOB_S = 0.2


def serving_pids(status: dict[str, Any]) -> set[int]:
    return {one["pid"] for one in status["workers"] if one["state"] in ("idle", "busy")}


def watch(
    cluster: LaunchedCluster, phase: str, is_over: Callable[[set[int]], bool]
) -> dict[str, Any]:
    """Ask for the status until ``is_over`` accepts the pids of the serving workers. Print the
    phase's times, and return the last status."""
    began_at = asked_at = time.monotonic()
    longest_s = 0.0
    while time.monotonic() < began_at + PHASE_S_MAX:
        status = cluster.look()
        longest_s = max(longest_s, time.monotonic() - asked_at)
        cluster.log()  # empties the pipe
        if not status["totals"]:  # the balancer has not answered
            continue
        if is_over(serving_pids(status)):
            took_s = time.monotonic() - began_at
            print(f"{phase}: {took_s:.1f} s; status got no answer for {longest_s:.2f} s")
            return status
        time.sleep(LOOK_INTERVAL_S)
        asked_at = time.monotonic()
    raise SystemExit(f"{phase}: not over after {PHASE_S_MAX} s\n{cluster.log()[-5000:]}")


def play(cluster: LaunchedCluster, workers: int, callers: int) -> list[str]:
    """Play the phases, and return the problems."""

    def wait_for_new_workers(phase: str, old: set[int]) -> dict[str, Any]:
        return watch(cluster, phase, lambda pids: len(pids - old) == workers)

    started = wait_for_new_workers("start", set())
    with (
        Client(cluster.address, timeout=PATIENCE_S) as client,
        Load(lambda number: client.send([number, JOB_S]), at_once=callers) as load,
    ):
        load.wait_for_more(callers)
        for pid in serving_pids(started):
            os.kill(pid, signal.SIGKILL)
        replaced = wait_for_new_workers("kill all", serving_pids(started))
        ask(cluster.name, "restart", PATIENCE_S)
        restarted = wait_for_new_workers("restart", serving_pids(replaced))
        load.wait_for_more(callers)
    print(load)
    good = sum(one.ending == "200" and one.reply.body == [one.number] for one in load.results)
    failures = sum(one["restarts"] for one in restarted["workers"])
    checks = {
        f"{load.sent - good} requests were lost": good == load.sent,
        f"{failures} workers failed, but {workers} were killed": failures == workers,
        "the balancer was replaced": restarted["restarts"]["balancer"] == 0,
        "the balancer was taken for frozen": "does not respond" not in cluster.log(),
    }
    return [problem for problem, is_good in checks.items() if not is_good]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=200)
    parser.add_argument("--callers", type=int, default=300, help="how many requests are open")
    parser.add_argument("--no-preload", action="store_true")
    options = parser.parse_args()
    arguments = ["tests.faults.scaling.many_workers_jobs:echo", "-w", str(options.workers)]
    with LaunchedCluster(*arguments, *([] if options.no_preload else ["--preload"])) as cluster:
        problems = play(cluster, options.workers, options.callers)
        print(*([cluster.log(), *problems] if problems else ["no problem"]), sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
