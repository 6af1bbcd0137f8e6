"""HTTP requests, a bounded number at a time, while workers are killed: what became of each.

``python -m tests.http_gateway.load [--requests 5000] [--connections 32]`` prints the figures.
"""

import argparse
import os
import signal
import sys
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass

from tests.benchmarks.processes import cpu_s
from tests.http_gateway.running import gateway
from tests.support.http import Answer
from tests.support.load import Load, http_sender
from tests.support.waiting import PATIENCE_S

WORKERS = 4
KILL_EVERY = 200
"""A busy worker is killed once in so many requests."""


@dataclass(frozen=True, slots=True)
class Figures:
    load: Load
    killed: int
    took_s: float
    cpu_s: float
    """Processor time of the gateway."""

    @property
    def endings(self) -> Counter[str]:
        return self.load.endings

    @property
    def attempts(self) -> Counter[int]:
        return Counter(int(reply.headers.get("x-attempts", 0)) for reply in self.load.replies)

    @property
    def wrong(self) -> int:
        """Answers to another request."""
        return sum(one.reply.json != one.number for one in self.load.results if one.ending == "200")

    def __str__(self) -> str:
        retried = sum(count for attempts, count in self.attempts.items() if attempts > 1)
        return (
            f"{self.load}\n{self.wrong} wrong answers in {self.took_s:.1f} s\n"
            f"{self.killed} workers killed, {retried} requests took several attempts\n"
            f"processor time of the gateway: {self.cpu_s / self.load.sent * 1000:.2f} ms a request"
        )


def run(requests: int, connections: int) -> Figures:
    """Start a cluster, send the requests and return what became of them."""
    arguments = ("-w", str(WORKERS), "--deadline", f"{PATIENCE_S}s")
    killed: set[int] = set()
    with (
        gateway("tests.http_gateway.handlers:echo_later", *arguments, workers=WORKERS) as running,
        http_sender(running.port) as post,
    ):

        def send(number: int) -> Answer:
            if number % KILL_EVERY == KILL_EVERY // 2:
                workers = running.cluster.look()["workers"]
                if busy := [one["pid"] for one in workers if one["state"] == "busy"]:
                    with suppress(ProcessLookupError):
                        os.kill(pid := busy[len(killed) % len(busy)], signal.SIGKILL)
                        killed.add(pid)
            return post("/echo_later", number)

        before_s = cpu_s(running.pid())
        with Load(send, at_once=connections, count=requests) as load:
            load.wait()
        took_s = time.monotonic() - load.started_at
        return Figures(load, len(killed), took_s, cpu_s(running.pid()) - before_s)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=5000)
    parser.add_argument("--connections", type=int, default=32)
    arguments = parser.parse_args()
    print(figures := run(arguments.requests, arguments.connections))
    return int(not figures.killed or figures.wrong > 0 or set(figures.endings) != {"200"})


if __name__ == "__main__":
    sys.exit(main())
