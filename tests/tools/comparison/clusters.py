"""Start each cluster for a run and stop it afterwards, whatever happens."""

import contextlib
import os
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.support.cluster import LaunchedCluster
from tests.support.measured_processes import cpu_s_of
from tests.support.ports import free_port
from tests.support.processes import PROJECT, is_alive, process_tree
from tests.support.waiting import wait_until
from tests.tools.comparison import configurations, programs
from tests.tools.comparison.load import Send, by_http, by_own_client
from tests.tools.comparison.schedule import Request

STOP_TIMEOUT_S = 5.0
STOPPED_WITH_US = ("setpriv", "--pdeathsig", "TERM")
"""The kernel stops the command that follows if this process is killed."""


@dataclass(frozen=True, slots=True)
class Running:
    """A cluster that answers requests."""

    send: Send
    roots: list[int]
    """The processes that have started all others of the cluster."""

    def cpu_s(self) -> float:
        """Return the processor time of the cluster, its killed processes included."""
        pids = {pid for root in self.roots for pid in process_tree(root)}
        return sum(cpu_s_of(pids).values()) + sum(map(_cpu_s_of_dead_children, pids))


def _cpu_s_of_dead_children(pid: int) -> float:
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return 0.0
    ticks = stat.rpartition(")")[2].split()[13:15]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


@contextmanager
def open_own() -> Iterator[Running]:
    with tempfile.TemporaryDirectory(prefix="compare-") as folder:
        file = Path(folder, "cluster.toml")
        file.write_text(configurations.OWN)
        with (
            LaunchedCluster("--config", str(file), prefix=STOPPED_WITH_US) as cluster,
            by_own_client(cluster.address) as send,
        ):
            cluster.wait_for_workers(sum(configurations.SLOTS.values()))
            yield Running(send, [cluster.launcher.pid])


@contextmanager
def open_proxy(name: str, configure: Callable[[Path, int], str]) -> Iterator[Running]:
    """Start gunicorn in each slot, and the proxy in front of them."""
    with tempfile.TemporaryDirectory(prefix="compare-") as directory, ExitStack() as stack:
        folder, port = Path(directory), free_port()
        file = folder / f"{name}.conf"
        file.write_text(configure(folder, port))
        commands = [gunicorn(folder, slot) for slot in configurations.slots("old", "new", "text")]
        commands.append([*programs.command(name), str(file)])
        roots = [stack.enter_context(started(command, folder)) for command in commands]
        send = stack.enter_context(by_http(port))
        _wait_for_answers(send, folder)
        yield Running(send, roots)


def gunicorn(folder: Path, slot: str) -> list[str]:
    application = f'tests.tools.comparison.wsgi:application("{slot.partition("-")[0]}", "{slot}")'
    options = [*configurations.GUNICORN.split(), "--bind", f"unix:{folder}/{slot}.sock"]
    return [*programs.command("gunicorn"), *options, application]


@contextmanager
def started(command: list[str], folder: Path) -> Iterator[int]:
    """Run the command until the block ends; then end it and all that it has started."""
    with open(folder / "output.log", "ab") as log:
        process = subprocess.Popen(
            [*STOPPED_WITH_US, *command], cwd=PROJECT, stdout=log, stderr=log
        )
    try:
        yield process.pid
    finally:
        tree = process_tree(process.pid)
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(STOP_TIMEOUT_S)
        for pid in filter(is_alive, tree):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        process.wait(STOP_TIMEOUT_S)


def _wait_for_answers(send: Send, folder: Path) -> None:
    """Wait until both routes answer several requests in a row."""

    def is_ready() -> bool:
        with contextlib.suppress(Exception):
            for number in range(16):
                send(Request(f"images/{number}"))
                send(Request(f"texts/{number}", key=f"user-{number}"))
            return True
        return False

    try:
        wait_until(is_ready)
    except AssertionError as error:
        raise RuntimeError((folder / "output.log").read_text()[-2000:]) from error


CLUSTERS: dict[str, Callable[[], AbstractContextManager[Running]]] = {
    "this project": open_own,
    "HAProxy, hash": partial(
        open_proxy, "haproxy", partial(configurations.haproxy, stickiness=configurations.HASH)
    ),
    "HAProxy, stick table": partial(
        open_proxy,
        "haproxy",
        partial(configurations.haproxy, stickiness=configurations.STICK_TABLE),
    ),
    "NGINX": partial(open_proxy, "nginx", configurations.nginx),
}
