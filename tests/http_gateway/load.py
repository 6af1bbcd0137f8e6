"""HTTP requests, a bounded number at a time, while workers are killed: what became of each.

``python -m tests.http_gateway.load [--requests 5000] [--connections 32]`` prints the figures.
"""

import argparse
import asyncio
import json
import os
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from tests.http_gateway.running import gateway
from tests.support.cluster import Cluster

WORKERS = 4
KILL_EVERY_S = 0.25


@dataclass(slots=True)
class Figures:
    endings: Counter[str] = field(default_factory=Counter)
    """By status, or by error if there was no response."""
    latencies_s: list[float] = field(default_factory=list)
    attempts: Counter[int] = field(default_factory=Counter)
    wrong: int = 0
    """Answers to another request."""
    killed: int = 0
    took_s: float = 0.0
    cpu_s: float = 0.0
    """Processor time of the gateway."""

    def percentile_ms(self, share: float) -> float:
        ordered = sorted(self.latencies_s)
        return ordered[min(len(ordered) - 1, int(share * len(ordered)))] * 1000

    def __str__(self) -> str:
        endings = ", ".join(f"{count} x {name}" for name, count in self.endings.items())
        retried = sum(count for attempts, count in self.attempts.items() if attempts > 1)
        cost_ms = self.cpu_s / self.endings.total() * 1000
        shares = {"p50": 0.5, "p99": 0.99, "max": 1.0}
        times = (f"{name} {self.percentile_ms(at):.1f} ms" for name, at in shares.items())
        return (
            f"{self.endings.total()} requests in {self.took_s:.1f} s: {endings}; "
            f"{self.wrong} wrong answers\n"
            f"{self.killed} workers killed, {retried} requests took several attempts\n"
            f"latency: {', '.join(times)}\n"
            f"processor time of the gateway: {cost_ms:.2f} ms a request"
        )


class Connection:
    """One HTTP connection that is kept for all requests of its task."""

    def __init__(self, port: int) -> None:
        self._port = port

    async def __aenter__(self) -> "Connection":
        self._reader, self._writer = await asyncio.open_connection("127.0.0.1", self._port)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._writer.close()

    async def post(self, path: str, value: object) -> tuple[int, dict[str, str], object]:
        """Return the status, the headers by their names in lower case, and the JSON value."""
        body = json.dumps(value).encode()
        head = f"POST {path} HTTP/1.1\r\nHost: localhost:{self._port}\r\n"
        self._writer.write(f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body)
        status = int((await self._reader.readline()).split()[1])
        headers = {}
        while line := (await self._reader.readline()).decode().strip():
            name, _, text = line.partition(": ")
            headers[name.lower()] = text
        answer = await self._reader.readexactly(int(headers["content-length"]))
        return status, headers, json.loads(answer)


async def offer(port: int, requests: int, connections: int, figures: Figures) -> None:
    """Send so many requests, each connection one at a time."""
    numbers = iter(range(requests))

    async def use_connection() -> None:
        async with Connection(port) as connection:
            for number in numbers:
                began_at = time.monotonic()
                status, headers, answer = await connection.post("/echo_later", number)
                figures.latencies_s.append(time.monotonic() - began_at)
                figures.endings[str(status)] += 1
                figures.attempts[int(headers.get("x-attempts", 0))] += 1
                figures.wrong += answer != number

    began_at = time.monotonic()
    tasks = (use_connection() for _ in range(connections))
    for result in await asyncio.gather(*tasks, return_exceptions=True):
        if result is not None:
            figures.endings[repr(result)] += 1
    figures.took_s = time.monotonic() - began_at


async def kill_workers(cluster: Cluster, figures: Figures) -> None:
    """Kill a busy worker again and again, until the task is cancelled."""
    while True:
        await asyncio.sleep(KILL_EVERY_S)
        busy = [worker for worker in cluster.look()["workers"] if worker["state"] == "busy"]
        if busy:
            cluster.kill(busy[figures.killed % len(busy)]["name"])
            figures.killed += 1


async def load(cluster: Cluster, port: int, requests: int, connections: int) -> Figures:
    """Send the requests while workers are killed."""
    figures = Figures()
    killer = asyncio.create_task(kill_workers(cluster, figures))
    await offer(port, requests, connections, figures)
    killer.cancel()
    await asyncio.gather(killer, return_exceptions=True)
    return figures


def run(requests: int, connections: int) -> Figures:
    """Start a cluster, send the requests and return what became of them."""
    handler = "tests.http_gateway.handlers:echo_later"
    with gateway(handler, "-w", str(WORKERS), workers=WORKERS) as running:
        before_s = cpu_s(running.pid())
        figures = asyncio.run(load(running.cluster, running.port, requests, connections))
        figures.cpu_s = cpu_s(running.pid()) - before_s
        return figures


def cpu_s(pid: int) -> float:
    """The processor time that a process has used."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=5000)
    parser.add_argument("--connections", type=int, default=32)
    arguments = parser.parse_args()
    print(run(arguments.requests, arguments.connections))


if __name__ == "__main__":
    main()
