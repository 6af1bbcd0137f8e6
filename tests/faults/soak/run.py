"""Serve an ordinary FastAPI application under load, without any fault.

The exit code is 1 if a request fails, a worker is replaced or out of service, the log has a
warning, or no request was sent. The other long runs kill workers, so they cannot notice a worker
that the product itself has frozen or crashed.

It needs the extra "web", fastapi, jinja2, sqlalchemy and tenacity. The cluster runs on the same
Python as this program. Further arguments, such as --preload, go to the cluster.
"""

import argparse
import json
import platform
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.support.cluster import LaunchedCluster
from tests.support.http import Answer
from tests.support.load import Load, http_sender
from tests.support.processes import PROJECT
from tests.support.web.servers import cluster

PATHS = ("/price", "/stock", "/price", "/order", "/report", "/ping")
SHOWN_WARNINGS_MAX = 10


@dataclass(frozen=True, slots=True)
class Report:
    endings: Counter[str]
    """How many requests have ended in each way."""
    lost_workers: int
    """How many of the first workers are replaced or out of service at the end."""
    warnings: list[str]

    @property
    def troubles(self) -> dict[str, int]:
        return {
            "failed requests": self.endings.total() - self.endings["200"],
            "workers replaced or out of service": self.lost_workers,
            "warnings": len(self.warnings),
        }


def run(app: str, seconds: float, clients: int, checkout: Path, options: Sequence[str]) -> Report:
    """Serve the application, which is a module of this folder, and load it for so long."""
    options = ("--concurrency", "64", *options, "--log-format", "json")
    with cluster(app, *options, cwd=Path(__file__).parent, project=checkout) as server:
        first_pids = _pids_in_service(server.cluster)
        endings = _load(server.cluster, server.port, seconds, clients)
        lost_pids = first_pids - _pids_in_service(server.cluster)
    warnings = list(filter(_is_warning, server.cluster.log().splitlines()))
    return Report(endings, len(lost_pids), warnings)


def _load(cluster: LaunchedCluster, port: int, seconds: float, clients: int) -> Counter[str]:
    def send(number: int) -> Answer:
        answer = post(PATHS[number % len(PATHS)], {"number": number})
        if answer.status == 200 and answer.json != 3 * number:
            raise ValueError("a wrong result")
        return answer

    ends_at = time.monotonic() + seconds
    with http_sender(port) as post, Load(send, at_once=clients) as load:
        while time.monotonic() < ends_at:
            time.sleep(0.1)
            cluster.log()  # empties the pipe
    return load.endings


def _pids_in_service(cluster: LaunchedCluster) -> set[int]:
    return {one["pid"] for one in cluster.look()["workers"] if one["state"] in ("idle", "busy")}


def _is_warning(line: str) -> bool:
    """Return True for a line with the level warning or above. Whatever a process prints counts,
    too: the application prints nothing, and a warning of Python has no level."""
    record = json.loads(line) if line.startswith("{") else {"output": True}
    return record.get("output") or record["level"] not in ("debug", "info")


def main(words: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.faults.soak",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("--seconds", type=float, default=300, help="how long (300)")
    parser.add_argument("--clients", type=int, default=72, help="how many requests at once (72)")
    parser.add_argument("--app", default="shop:app", help="an application in this tool's folder")
    parser.add_argument(
        "--checkout", type=Path, default=PROJECT, help="a checkout whose product runs"
    )
    arguments, options = parser.parse_known_args(words)
    checkout = arguments.checkout.resolve()
    print(f"{checkout} on Python {platform.python_version()}, {arguments.seconds:g} s", flush=True)
    report = run(arguments.app, arguments.seconds, arguments.clients, checkout, options)
    for line in report.warnings[:SHOWN_WARNINGS_MAX]:
        print(line)
    print(f"{report.endings.total():7} requests: {dict(report.endings)}")
    print(*(f"{count:7} {name}" for name, count in report.troubles.items()), sep="\n")
    return 1 if any(report.troubles.values()) else 0
