"""Start the servers that are compared, each with the same code and the same number of workers."""

import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import NamedTuple

from tests.support.cluster import LaunchedCluster
from tests.support.http import HttpClient
from tests.support.measured_processes import cpu_s_of
from tests.support.processes import process_tree
from tests.support.waiting import wait_until
from tests.support.web.servers import cluster, other_server
from tests.tools.benchmarks.web.wrk import workers_of

ASGI = "tests.tools.benchmarks.web.measured:asgi"
WSGI = "tests.tools.benchmarks.web.measured:wsgi"
FUNCTION = "tests.tools.benchmarks.web.measured_function:wait"
OURS = "this project"


@dataclass(frozen=True)
class Setting:
    """The size of a measurement."""

    workers: int = 2
    clients: int = 100
    """Also the concurrency of each worker, and the number of threads of gunicorn's."""
    rounds: int = 5
    turn_s: int = 3
    kills: int = 12
    streams: tuple[int, ...] = (100, 1000)
    silence_s: float = 5.0


class Server(NamedTuple):
    """A running server whose workers have all imported the code."""

    pid: int
    """Its first process."""
    runs_path: str
    """The file in which the code notes its runs."""
    http: HttpClient | None = None
    address: str = ""
    """The ZeroMQ address of a cluster that serves a function."""

    def cpu_s(self) -> float:
        """Return the processor time that all its processes have used."""
        return sum(cpu_s_of(process_tree(self.pid)).values())


@contextmanager
def started(name: str, code: str, workers: int, concurrency: int = 1) -> Iterator[Server]:
    """Run the code in OURS, uvicorn or gunicorn. uvicorn has no limit for its concurrency."""
    with tempfile.NamedTemporaryFile() as runs:
        env = os.environ | {"RUNS_FILE": runs.name}
        if name == OURS:
            start = _our_server(code, workers, concurrency, env)
        else:
            env["GUNICORN_CMD_ARGS"] = f"--threads {concurrency}"
            start = _other_server(name, code, workers, env)
        with start as server:
            # With one worker, uvicorn is a single process that imports the code before it listens.
            children = 0 if (name, workers) == ("uvicorn", 1) else workers
            wait_until(lambda: len(workers_of(server.pid, runs.name)) >= children, what="workers")
            yield server


@contextmanager
def _our_server(
    code: str, workers: int, concurrency: int, env: Mapping[str, str]
) -> Iterator[Server]:
    options = ["--concurrency", str(concurrency)] if concurrency > 1 else []
    if code == FUNCTION:
        with LaunchedCluster(code, "-w", str(workers), *options, env=dict(env)) as running:
            running.wait_for_workers(workers)
            yield Server(running.launcher.pid, env["RUNS_FILE"], address=running.address)
    else:
        with cluster(code, *options, workers=workers, env=env) as gateway:
            yield Server(gateway.cluster.launcher.pid, env["RUNS_FILE"], gateway)


@contextmanager
def _other_server(name: str, code: str, workers: int, env: Mapping[str, str]) -> Iterator[Server]:
    with other_server(name, code, workers, env=env) as client:
        yield Server(client.pid, env["RUNS_FILE"], client)
