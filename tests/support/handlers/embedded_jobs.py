"""Handlers for clusters that Python programs start."""

import asyncio
import os
import signal
import time
from pathlib import Path
from typing import Any

from balancer import Cluster, Decline, Retry, current, task
from balancer.system.process.process_state import descendants

LONG_LIMITS = {"timeout": 600, "deadline": 600, "deadline_max": 600, "try_timeout": 500}
"""Options of a cluster whose handlers wait for the test."""


def double(request: Any) -> Any:
    if request == "takes longer than the test waits":
        time.sleep(600)
    return 2 * request


def only_text(request: Any) -> str:
    if not isinstance(request, str):
        raise Decline
    return f"{request}, attempt {current().attempt}"


def record(request: Any) -> None:
    pass


def ask_another(request: Any) -> Any:
    with Cluster(double, workers=1) as cluster:
        return cluster.call(request)


def speak(request: str) -> str:
    print(request)
    return request


async def async_double(request: Any) -> Any:
    await asyncio.sleep(0)
    return 2 * request


def fail(request: Any) -> Any:
    return {}[request]


async def fail_async(request: Any) -> Any:
    await asyncio.sleep(0)
    return {}[request]


def fail_later(request: Any) -> Any:
    yield 1
    yield {}[request]


async def async_interrupt(request: Any) -> None:
    """Do what Ctrl-C does to this process."""
    signal.raise_signal(signal.SIGINT)
    await asyncio.sleep(600)


async def async_ask_itself(request: Any) -> Any:
    return clusters[0].call(request)


clusters: list[Cluster] = []


def note_and_wait(request: tuple[str, str, bool]) -> str:
    """Append a name to the file "begun" of a folder and return it. If told so, first wait for a
    file of that name."""
    folder, name, must_wait = request
    with Path(folder, "begun").open("a") as file:
        file.write(f"{name}\n")
    while must_wait and not Path(folder, name).exists():
        time.sleep(0.01)
    return name


def wait_for_file(request: str) -> Any:
    if request == "now":
        return current().attempt
    if not Path(request).exists():
        Path(f"{request}.asked").touch()
        raise Retry(f"no {Path(request).name}", after=0.05)
    return current().attempt


def wait_long(request: Any) -> None:
    raise Retry("no data", after=60)


@task(retries=0)
def charge(request: str) -> int:
    """Ask for later attempts until the file exists. Then note the run, and die if it is the first
    one."""
    path = Path(request)
    if not path.exists():
        raise Retry(after=0.01)
    with path.open("a") as file:
        file.write("run\n")
    if path.read_text() == "run\n":
        os.kill(os.getpid(), signal.SIGKILL)
    return current().earlier_runs


@task
def echo(request: Any) -> Any:
    return request


@task(try_timeout=0.1, retries=0)
def hang(request: Any) -> None:
    time.sleep(600)


@task(try_timeout=0.1)
def hang_without_signals(request: Any) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    signal.setitimer(signal.ITIMER_REAL, 0)
    time.sleep(600)


@task(try_timeout=1)
def kill_the_balancer_and_hang(pid_path: str) -> None:
    for pid in descendants(os.getppid()):
        if b"\0balancer.router\0" in Path(f"/proc/{pid}/cmdline").read_bytes():
            os.kill(pid, signal.SIGKILL)
    Path(pid_path).write_text(str(os.getpid()))
    time.sleep(600)


class LimitedMethods:
    @task(try_timeout=0.1)
    def wait(self, request: Any) -> None:
        time.sleep(600)

    @task(try_timeout=600)
    def crash(self, request: Any) -> None:
        time.sleep(0.2)  # longer than the limit of the other method
        os._exit(1)
