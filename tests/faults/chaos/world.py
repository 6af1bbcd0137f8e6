"""What a run of chaos is played on: a real cluster, workers written by hand, clients, a proxy."""

import asyncio
import itertools
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from balancer.client import AsyncClient
from balancer.protocol.control.queries import NotRunning, ask
from balancer.protocol.control.runtime_directory import path_of
from balancer.protocol.wire.reply import Reply
from tests.faults.chaos.checks import Violation
from tests.faults.chaos.client import Recorder, send
from tests.faults.chaos.configuration import (
    BY_HAND,
    PATIENT_S,
    RETRY_BUDGET,
    REVIVE_GRACE_S,
    SCALE_DOWN_AFTER_S,
    TRY_TIMEOUT_S,
    WORKERS,
    Configuration,
    Jobs,
    edition_of,
)
from tests.faults.chaos.jobs import LOCKS_VARIABLE, RUNS_VARIABLE
from tests.faults.chaos.pauses import Pauses
from tests.faults.chaos.request_kinds import Request
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.cluster_processes import (
    arguments_of,
    children_of,
    templates_of,
    workers_of,
)
from tests.support.history import Journal, OpenOperations
from tests.support.ports import free_address
from tests.support.processes import PROJECT
from tests.support.proxy import Proxy
from tests.support.waiting import PATIENCE_S, wait_until_async

DRAIN_TIMEOUT_S = 1.5
MAX_REQUESTS = 600
"""A worker is replaced every other second or so."""
BATCH_BUDGET_S = 0.2
"""Far above the default: these jobs take some milliseconds and are to be batched all the same."""
SHELLS = [("sync", False), ("async", False), ("req", False), ("dealer", False)]
PROXIED_SHELLS = [("sync", True), ("async", True), ("dealer", True)]
OWN_CLIENTS = {False: "chaos", True: "chaos-proxied"}
"""The names of the clients in this process, by whether they use the proxy."""


class ChaosCluster(LaunchedCluster):
    """One that can be started again on its name and address, and whose log goes to a file."""

    def __init__(self, *arguments: str, log: Path, env: dict[str, str]) -> None:
        super().__init__(*arguments, env=env)
        self._log_file = log
        self.is_heard = True

    def log(self) -> str:
        self.read_log()
        return self._log_file.read_text(errors="replace")

    def close(self) -> None:
        """Forget it. The checks of a run, not this method, look for processes that are left."""
        self._shown_log.close()

    def read_log(self) -> None:
        """Empty the pipe that it writes its log to."""
        with self._log_file.open("ab") as file:
            try:
                while self.is_heard and (data := os.read(self._log_pipe, 1 << 16)):
                    file.write(data)
            except BlockingIOError:
                pass

    def start_again(self) -> None:
        """After its launcher has ended."""
        self.read_log()
        os.close(self._log_pipe)
        self.start()

    def workers(self) -> list[int]:
        return workers_of(self.launcher.pid)

    def templates(self) -> list[int]:
        return templates_of(self.launcher.pid)

    def editions(self) -> list[int]:
        """Which edition of the configuration each worker follows."""
        return [edition_of(arguments_of(pid)) for pid in self.workers()]

    def balancer(self) -> int | None:
        """None while there is none, or none that runs by itself yet."""
        return next(iter(children_of(self.launcher.pid, "balancer.router")), None)


class World:
    """Use it as an asynchronous context manager; everything that it started ends with it."""

    def __init__(
        self,
        directory: Path,
        seed: int,
        batch_max: int,
        *,
        jobs: Jobs,
        has_preload: bool,
        workers_min: int,
    ) -> None:
        self.workers_min = workers_min
        self.has_range = workers_min < WORKERS
        self.pauses = Pauses(directory, has_range=self.has_range)
        self.stops_first = jobs.stops_first
        self.directory = directory
        self.runs = directory / "runs.jsonl"
        self.runs.touch()
        self.mark = f"{RUNS_VARIABLE}={self.runs}"
        self.journal = Journal(directory / "faults.jsonl")
        self._open = OpenOperations(self.history)
        self.is_changing = asyncio.Lock()
        """Held by whoever takes the whole cluster down and up again."""
        self.is_breaking_template = asyncio.Lock()
        self.frozen: set[int] = set()
        self.clients: dict[tuple[str, bool], tuple[str, subprocess.Popen[bytes]]] = {}
        self._begun: list[asyncio.Task[Reply]] = []
        self._dice = random.Random(seed)
        self._numbers = itertools.count(1)
        self._by_hand: list[subprocess.Popen[bytes]] = []
        self._environment = {RUNS_VARIABLE: str(self.runs)}
        self._endpoints = [free_address() for _ in BY_HAND]
        self.configuration = Configuration(
            directory / "cluster.toml", self._endpoints, jobs, workers_min
        )
        self.violations: list[Violation] = []
        """What was seen to be wrong while it happened."""
        options = {
            "--config": str(self.configuration.path),
            "--try-timeout": f"{TRY_TIMEOUT_S}s",
            "--drain-timeout": f"{DRAIN_TIMEOUT_S}s",
            "--max-requests": str(MAX_REQUESTS),
            "--revive-grace": f"{REVIVE_GRACE_S}s",
            "--retry-budget": RETRY_BUDGET,
            "--batch-max": str(batch_max),
            "--batch-budget": f"{BATCH_BUDGET_S}s",
        }
        arguments = [*itertools.chain.from_iterable(options.items())]
        if jobs.stops_first:
            arguments.append("--stop-first")
            self._environment[LOCKS_VARIABLE] = str(directory)
        arguments += ["--preload"] if has_preload else []
        arguments += ["--concurrency", str(jobs.concurrency)] if jobs.concurrency > 1 else []
        arguments += ["--scale-down-after", f"{SCALE_DOWN_AFTER_S}s"] if self.has_range else []
        self.log = directory / "cluster.log"
        self.log.touch()
        self.cluster = ChaosCluster(*arguments, log=self.log, env=dict(self._environment))
        self.proxy = Proxy(self.cluster.address)

    async def __aenter__(self) -> World:
        for endpoint, deed in zip(self._endpoints, BY_HAND, strict=True):
            self._by_hand.append(self._start("pyzmq_worker", endpoint, deed))
        self.cluster.start()
        self._reader = asyncio.create_task(self._read_log())
        self.proxy.__enter__()
        self.client = AsyncClient(self.cluster.address)
        self._proxied_client = AsyncClient(self.proxy.address)
        self._recorders = {
            via_proxy: Recorder(str(self.history), name, "async", via_proxy=via_proxy)
            for via_proxy, name in OWN_CLIENTS.items()
        }
        return self

    async def __aexit__(self, *_: object) -> None:
        for name, process in self.clients.values():
            process.kill()
            process.wait()
            self.journal.append("client killed", client=name)
        await self.client.close()
        await self._proxied_client.close()
        self.proxy.__exit__()
        await self.stop_cluster()
        for process in self._by_hand:
            process.kill()
            process.wait()
        self._reader.cancel()
        self.cluster.read_log()
        self.cluster.close()
        shutil.rmtree(path_of(self.cluster.name), ignore_errors=True)

    @property
    def history(self) -> Path:
        return self.directory / "clients.jsonl"

    async def ask(self, request: Request, *, via_proxy: bool = False) -> Reply:
        """Send a request of our own, and wait for its reply."""
        _, reply = self._send(request, via_proxy)
        return await reply

    async def begin(self, request: Request, *, via_proxy: bool = False) -> None:
        """Send a request of our own, and wait until it runs or has ended."""
        with self.runs.open("rb") as runs:
            runs.seek(0, os.SEEK_END)
            op, reply = self._send(request, via_proxy)
            self._begun.append(reply)
            await until(lambda: reply.done() or f'"{op}"'.encode() in runs.read(), PATIENCE_S)

    def _send(self, request: Request, via_proxy: bool) -> tuple[str, asyncio.Task[Reply]]:
        client = self._proxied_client if via_proxy else self.client
        return send(client, self._recorders[via_proxy], request)

    async def wait_until_serving(self) -> None:
        """Wait until a small request is answered."""
        deadline = time.monotonic() + PATIENCE_S
        while (reply := await self.client.send(PROBE, timeout=5.0)).status != 200:
            assert time.monotonic() < deadline, reply
            await asyncio.sleep(0.02)

    async def stop_cluster(self) -> int | None:
        """Ask it to stop, and kill it if it does not; its exit code if it stopped by itself."""
        launcher = self.cluster.launcher
        launcher.send_signal(signal.SIGTERM)
        if await until(lambda: launcher.poll() is not None, PATIENCE_S):
            return launcher.returncode
        launcher.kill()
        launcher.wait()
        return None

    def states(self) -> dict[str, str]:
        """The state of each slot as ``status`` tells it; empty while nobody answers."""
        try:
            workers = ask(self.cluster.name, "status")["workers"]
        except NotRunning, KeyError:
            return {}
        return {worker["name"]: worker["state"] for worker in workers}

    def count_log(self, text: str) -> int:
        """How often the text stands in what was read of the cluster's log."""
        return self.log.read_text(errors="replace").count(text)

    def count_scaling(self) -> Counter[str]:
        """The starts and stops of a range that the log names. A killed launcher omits its last."""
        log = self.log.read_text(errors="replace")
        patterns = {
            "started on demand": r"(\d+) started on demand",
            "stopped when idle": r"(\d+) stopped after",
        }
        return Counter({name: sum(map(int, re.findall(it, log))) for name, it in patterns.items()})

    # --- clients --------------------------------------------------------------------------------

    def start_client(self, shell: str, via_proxy: bool) -> None:
        name = f"{shell}{'-proxied' if via_proxy else ''}-{next(self._numbers)}"
        address = self.proxy.address if via_proxy else self.cluster.address
        seed = str(self._dice.randrange(1 << 32))
        arguments = [shell, address, str(self.history), name, seed]
        arguments += ["proxy"] if via_proxy else []
        arguments += ["pauses"] if self.has_range else []
        self.clients[shell, via_proxy] = (name, self._start("client", *arguments))

    def kill_client(self, shell: str, via_proxy: bool) -> None:
        """In whatever it is doing; another takes its place."""
        name, process = self.clients[shell, via_proxy]
        process.kill()
        process.wait()
        self.journal.append("client killed", client=name)
        self.start_client(shell, via_proxy)

    async def wait_for_clients(self) -> None:
        """Wait until each has begun to ask: only then it knows how to end, too."""

        def have_asked() -> bool:
            history = self.history.read_text()
            return all(f'"client": "{name}"' in history for name, _ in self.clients.values())

        await wait_until_async(have_asked, what="a request of each client")

    async def wait_for_outcomes(self) -> None:
        """Wait until no living client has an open operation. C1 reports one that never ends."""
        await asyncio.gather(*self._begun)
        self._begun.clear()
        living = {*OWN_CLIENTS.values(), *(name for name, _ in self.clients.values())}
        await until(lambda: living.isdisjoint(self._open.clients()), PATIENT_S + 2 * PATIENCE_S)

    async def stop_clients(self) -> None:
        """Let them finish what is in flight."""
        await self.wait_for_clients()
        processes = [process for _, process in self.clients.values()]
        for process in processes:
            process.terminate()
        await wait_until_async(
            lambda: all(p.poll() is not None for p in processes), what="the end of the clients"
        )
        assert all(p.returncode == 0 for p in processes), "a client has failed"
        self.clients.clear()

    def _start(self, module: str, *arguments: str) -> subprocess.Popen[bytes]:
        # Not marked, for it is no part of the cluster: whoever is marked must end with it.
        environment = {**os.environ, **self._environment} if module == "pyzmq_worker" else None
        command = [sys.executable, "-m", f"tests.faults.chaos.{module}", *arguments]
        return subprocess.Popen(command, cwd=PROJECT, env=environment)

    async def _read_log(self) -> None:
        while True:
            self.cluster.read_log()
            await asyncio.sleep(0.05)


PROBE = {"op": "probe", "do": "echo", "sleep_s": 0.0}
"""Not written down by its client: nobody checks what becomes of it."""


async def until(condition: Callable[[], bool], timeout_s: float) -> bool:
    """Wait for the condition. Return False if it does not come true."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(0.01)
    return True
