"""The handler: does what each request says, well or badly, and writes down when it starts and ends.

The file that it writes to is named by the environment variable CHAOS_RUNS, which marks, too,
every process of the cluster.
"""

import asyncio
import fcntl
import itertools
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from balancer import Decline, current
from tests.faults.chaos.overlaps import RequestLocks
from tests.support.history import Journal, digest

RUNS_VARIABLE = "CHAOS_RUNS"
LOCKS_VARIABLE = "CHAOS_LOCKS"
"""With ``--stop-first``: the directory in which each process locks a file for its slot."""
LARGE_BYTES = 10 * 1024 * 1024
LEAK_BYTES = 16 * 1024 * 1024
CHATTER_LINES = 1500
"""More of them than a pipe can hold."""

_leaked: list[bytes] = []


def _claim_slot(directory: str) -> None:
    """Lock the slot until this process ends, or leave a file that says that it was taken."""
    path = f"{directory}/slot-{os.environ['WORKER_NUMBER']}-of-{os.getppid()}"
    try:
        fcntl.lockf(os.open(path, os.O_CREAT | os.O_WRONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        os.close(os.open(f"{path}.taken", os.O_CREAT))


@dataclass(slots=True)
class Execution:
    """One call of the handler."""

    run: str
    body: dict[str, Any] | None = None

    def do(self, request: dict[str, Any]) -> None:
        if request["do"] in ("crash", "hang"):
            # It has CHAOS_RUNS, so it is found at the end if it has outlived its worker.
            subprocess.Popen(["sleep", "900"], start_new_session=True)
        self.body = {"op": request["op"], "run": self.run, "more": DEEDS[request["do"]](request)}


class Worker:
    """What it answers is different each time, so that every body can be told from all others."""

    def __init__(self) -> None:
        self._journal = Journal(os.environ[RUNS_VARIABLE])

    def setup(self) -> None:
        self._name = f"{os.getpid()}.{time.monotonic_ns()}"
        self._numbers = itertools.count(1)
        self._locks = RequestLocks(os.environ[RUNS_VARIABLE])
        if LOCKS_VARIABLE in os.environ:
            _claim_slot(os.environ[LOCKS_VARIABLE])

    def __call__(self, request: dict[str, Any]) -> Any:
        with self._recorded(request) as execution:
            time.sleep(request["sleep_s"])
            execution.do(request)
        return execution.body

    @contextmanager
    def _recorded(self, request: dict[str, Any]) -> Iterator[Execution]:
        execution = Execution(f"{self._name}/{next(self._numbers)}")
        self._journal.append(
            "start",
            run=execution.run,
            op=request["op"],
            worker=self._name,
            attempt=current().attempt,
            started_at=time.monotonic(),
        )
        is_empty = False
        try:
            with self._locks.held(request["op"]):
                yield execution
        except Decline:
            is_empty = True
            raise
        finally:
            body = execution.body
            self._journal.append(
                "end",
                run=execution.run,
                at=time.monotonic(),
                digest=body and digest(body),
                is_empty=is_empty,
            )


class AsyncWorker(Worker):
    """The same as a coroutine. It awaits its sleep, and its deed blocks the event loop."""

    async def __call__(self, request: dict[str, Any]) -> Any:
        with self._recorded(request) as execution:
            await asyncio.sleep(request["sleep_s"])
            execution.do(request)
        return execution.body


def __getattr__(name: str) -> type[Worker]:
    """The handler by a name for each configuration, so that its processes can be told apart."""
    if name.startswith("Worker"):
        return Worker
    if name.startswith("AsyncWorker"):
        return AsyncWorker
    raise AttributeError(name)


def _echo(request: dict[str, Any]) -> str:
    return str(request["op"])


def _crash(request: dict[str, Any]) -> None:
    os.kill(os.getpid(), request["signal"])
    signal.pause()


def _hang(request: dict[str, Any]) -> None:
    if request["spins"]:
        all(itertools.repeat(True))  # one call into C that never ends and holds the GIL
    time.sleep(1_000_000)


def _leak(request: dict[str, Any]) -> None:
    _leaked.append(os.urandom(1) * LEAK_BYTES)


def _decline(request: dict[str, Any]) -> None:
    if current().attempt <= request["declines"]:
        raise Decline


def _raise(request: dict[str, Any]) -> None:
    raise ValueError(request["op"])


def _answer_much(request: dict[str, Any]) -> bytes:
    return str(request["op"]).encode().ljust(64) * (LARGE_BYTES // 64)


def _chatter(request: dict[str, Any]) -> None:
    for number in range(CHATTER_LINES):
        print(f"line {number} of {CHATTER_LINES}, which says nothing at all", file=sys.stderr)


DEEDS: dict[str, Callable[[dict[str, Any]], Any]] = {
    "echo": _echo,
    "crash": _crash,
    "hang": _hang,
    "leak": _leak,
    "decline": _decline,
    "raise": _raise,
    "large": _answer_much,
    "chatter": _chatter,
}
