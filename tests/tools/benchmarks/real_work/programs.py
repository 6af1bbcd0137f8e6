"""The programs of the table: how each is started, and how its caller keeps calls in flight."""

import json
import multiprocessing
import os
import queue
import shutil
import subprocess
import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import msgpack
import zmq

from balancer import Cluster, Executor
from tests.support.measured_processes import peer
from tests.support.waiting import wait_until
from tests.support.web.servers import cluster, other_server
from tests.tools.benchmarks.contestants import Setting, crew
from tests.tools.benchmarks.real_work import jobs
from tests.tools.benchmarks.real_work.jobs import REDIS_VARIABLE, Request
from tests.tools.benchmarks.real_work.loads import IN_FLIGHT, Calls, Gets

WORKERS = 4
APP = f"{__package__}.app:app"
SPAWN = multiprocessing.get_context("spawn")


def in_flight(
    send: Callable[[Request], object],
    receive: Callable[[float], Any],
    requests: Iterable[Request],
    timeout_s: float,
) -> Iterator[Request]:
    """Keep ``IN_FLIGHT`` requests open, and yield their answers. ``receive`` waits for the end of
    one call, and returns None if that call is lost."""

    def outcomes() -> Iterator[Any]:
        open_calls = 0
        for request in requests:
            if open_calls == IN_FLIGHT:
                yield receive(timeout_s)
            else:
                open_calls += 1
            send(request)
        for _ in range(open_calls):
            yield receive(timeout_s)

    return filter(None, outcomes())


@contextmanager
def our_cluster(folder: Path, **options: Any) -> Iterator[Calls]:
    def run(requests: Iterable[Request], _timeout_s: float) -> Iterator[Request]:
        """The default deadline of the cluster ends the wait for a lost call."""
        pairs = ours.map(requests, window=IN_FLIGHT, ordered=False, return_exceptions=True)
        return (answer for _, answer in pairs if not isinstance(answer, Exception))

    with Cluster(jobs.answer, workers=WORKERS, runtime_dir=str(folder), **options) as ours:
        yield Calls(run)


@contextmanager
def minimal_broker(folder: Path) -> Iterator[Calls]:
    """A DEALER, a ROUTER, and a REQ for each REP worker. Like a ``Cluster``, it uses ipc."""

    def send(request: Request) -> None:
        dealer.send_multipart([b"", msgpack.packb(request)])

    def receive(_timeout_s: float) -> Any:
        with suppress(zmq.Again):
            return msgpack.unpackb(dealer.recv_multipart()[-1])

    def run(requests: Iterable[Request], timeout_s: float) -> Iterator[Request]:
        dealer.rcvtimeo = int(timeout_s * 1000)
        return in_flight(send, receive, requests, timeout_s)

    setting = Setting(WORKERS, f"{jobs.__name__}:answer", has_fresh_workers=True)
    module = "tests.tools.benchmarks.baselines.loop_balancer"
    with (
        crew(setting, f"ipc://{folder}/{{number}}") as (endpoints, _),
        peer(module, json.dumps(endpoints), f"ipc://{folder}/clients") as broker,
        zmq.Context() as context,
        context.socket(zmq.DEALER) as dealer,
    ):
        dealer.linger = 0
        dealer.connect(broker.hear()["endpoint"])
        yield Calls(run)


@contextmanager
def celery_on_redis(folder: Path) -> Iterator[Calls]:
    redis_socket = folder / "redis"
    os.environ[REDIS_VARIABLE] = str(redis_socket)
    # Celery is optional, and the module reads the variable when it is imported.
    from celery.exceptions import TimeoutError, WorkerLostError

    from tests.tools.benchmarks.real_work import celery_app

    results: deque[Any] = deque()

    def send(request: Request) -> None:
        results.append(celery_app.answer.delay(request))

    def receive(timeout_s: float) -> Any:
        with suppress(TimeoutError, WorkerLostError):
            return results.popleft().get(timeout_s)

    redis = ["redis-server", "--port", "0", "--unixsocket", str(redis_socket), "--save", ""]
    worker = [sys.executable, "-m", "celery", "-A", celery_app.__name__, "worker"]
    worker += ["--concurrency", str(WORKERS), "--loglevel", "critical"]
    worker += ["--without-gossip", "--without-mingle", "--without-heartbeat"]
    with _server(redis):
        wait_until(redis_socket.exists, what="Redis")
        with _server(worker):
            wait_until(celery_app.app.control.ping, what="Celery's worker")
            yield Calls(partial(in_flight, send, receive))


@contextmanager
def _server(command: list[str]) -> Iterator[None]:
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()


@contextmanager
def executor(create: Callable[[], Any], _folder: Path) -> Iterator[Calls]:
    done: queue.SimpleQueue[Any] = queue.SimpleQueue()

    def send(request: Request) -> None:
        pool.submit(jobs.answer, request).add_done_callback(done.put)

    def receive(timeout_s: float) -> Any:
        with suppress(queue.Empty):
            future = done.get(timeout=timeout_s)
            return None if future.exception() else future.result()

    with create() as pool:
        yield Calls(partial(in_flight, send, receive))


@contextmanager
def multiprocessing_pool(_folder: Path) -> Iterator[Calls]:
    """It gets ``apply_async``, because ``imap`` has no limit for the calls in flight."""
    done: queue.SimpleQueue[Request] = queue.SimpleQueue()

    def send(request: Request) -> None:
        pool.apply_async(jobs.answer, [request], callback=done.put)

    def receive(timeout_s: float) -> Any:
        with suppress(queue.Empty):
            return done.get(timeout=timeout_s)

    with SPAWN.Pool(WORKERS) as pool:
        yield Calls(partial(in_flight, send, receive))


@contextmanager
def fastapi_here(_folder: Path) -> Iterator[Gets]:
    with cluster(APP, workers=WORKERS) as server:
        yield Gets(server)


@contextmanager
def fastapi_in_uvicorn(_folder: Path) -> Iterator[Gets]:
    with other_server("uvicorn", APP, WORKERS, options=("--loop", "uvloop")) as server:
        yield Gets(server)


@dataclass(frozen=True)
class Program:
    """A row of the table."""

    title: str
    start: Callable[[Path], AbstractContextManager[Calls | Gets]]
    """Gets a temporary folder."""
    modules: tuple[str, ...] = ()
    commands: tuple[str, ...] = ()

    def missing(self) -> list[str]:
        """Return the modules and commands that it needs, and that are not installed."""
        modules = [name for name in self.modules if find_spec(name) is None]
        return modules + [name for name in self.commands if shutil.which(name) is None]


PROGRAMS = {
    "cluster": Program("**this project's `Cluster`**", our_cluster),
    "batch": Program("**the same with `--batch-max 32`**", partial(our_cluster, batch_max=32)),
    "broker": Program("a minimal pyzmq broker, without features", minimal_broker),
    "celery": Program("Celery on Redis", celery_on_redis, ("celery", "redis"), ("redis-server",)),
    "executor": Program(
        "**this project's `Executor`**", partial(executor, partial(Executor, WORKERS))
    ),
    "standard": Program(
        "`ProcessPoolExecutor`", partial(executor, partial(ProcessPoolExecutor, WORKERS, SPAWN))
    ),
    "pool": Program("`multiprocessing.Pool`", multiprocessing_pool),
    "fastapi": Program("**FastAPI in this project**", fastapi_here, ("fastapi",), ("wrk",)),
    "uvicorn": Program("FastAPI in uvicorn", fastapi_in_uvicorn, ("fastapi", "uvloop"), ("wrk",)),
}
