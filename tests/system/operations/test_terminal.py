"""A cluster that was started at a terminal, which is closed: by the same signal as a reload."""

import contextlib
import os
import pty
import select
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import psutil
import pytest

from balancer.launcher.hangups import CLOSING_S
from balancer.protocol.control.queries import ask
from tests.support.cluster import run_cluster_command
from tests.support.ports import free_address
from tests.support.processes import PROJECT, is_alive, process_tree
from tests.support.waiting import PATIENCE_S, wait_until

IN_THE_BACKGROUND = ("sh", "-c", 'stty tostop; set -m; "$@" & wait', "sh")
AS_NOHUP_DOES = ("env", "--ignore-signal=HUP")
# This shell exits when a line is typed. Its job is not in the foreground, and gets no signal then.
AS_A_JOB = ("sh", "-c", 'set -m; "$@" & read line', "sh")


@contextmanager
def at_terminal(name: str, *prefix: str) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """A cluster, the leader of a terminal's session, and the other end of that terminal."""
    ours, theirs = pty.openpty()
    command = run_cluster_command(
        "workers.demo:echo", "-w", "2", "--name", name, "--bind", free_address()
    )
    launcher = subprocess.Popen(
        ["setsid", "--ctty", *prefix, *command],
        cwd=PROJECT,
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
    )
    os.close(theirs)
    try:
        yield launcher, ours
    finally:
        for pid in process_tree(launcher.pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        launcher.wait()


def read_until(terminal: int, text: bytes) -> None:
    output = bytearray()

    def read() -> None:
        if select.select([terminal], [], [], 0.1)[0]:
            output.extend(os.read(terminal, 4096))

    wait_until(lambda: text in output, what=repr(text), step=read)


@pytest.mark.skipif(sys.platform != "linux", reason="it needs the tools of Linux")
@pytest.mark.parametrize("prefix", [(), AS_NOHUP_DOES], ids=["as it is", "with nohup"])
def test_the_cluster_ends_with_its_terminal_unless_started_with_nohup(
    prefix: tuple[str, ...],
) -> None:
    name = f"terminal-{os.getpid()}-{len(prefix)}"
    with at_terminal(name, *prefix) as (launcher, terminal):
        read_until(terminal, b"ready on")
        os.kill(launcher.pid, signal.SIGHUP)
        read_until(terminal, b"reloaded: 2 workers")
        tree = process_tree(launcher.pid)
        os.close(terminal)
        if prefix:
            for _ in range(2):  # the second answer is given after the signal was seen to
                assert not ask(name, "status", PATIENCE_S)["cluster"]["draining"]
            launcher.terminate()
        assert launcher.wait(PATIENCE_S) == 0
        wait_until(lambda: not any(map(is_alive, tree)), what="all have ended with it")


@contextmanager
def job_of_a_shell(name: str) -> Iterator[tuple[int, Callable[[], None], int]]:
    """A cluster's pid, a function that closes its terminal, and the other end of the terminal."""
    with at_terminal(name, *AS_A_JOB) as (shell, terminal):
        read_until(terminal, b"ready on")
        pid = psutil.Process(shell.pid).children()[0].pid

        def close_terminal() -> None:
            os.write(terminal, b"\n")
            shell.wait(PATIENCE_S)
            os.close(terminal)

        try:
            yield pid, close_terminal, terminal
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
            wait_until(lambda: not is_alive(pid), what="the end of the cluster")


def worker_pids(name: str) -> set[int]:
    return {worker["pid"] for worker in ask(name, "status", PATIENCE_S)["workers"]} - {None}


@pytest.mark.skipif(sys.platform != "linux", reason="it needs the tools of Linux")
@pytest.mark.real_limits
def test_the_cluster_ends_if_its_shell_passes_the_signal_on_before_the_terminal_closes() -> None:
    with job_of_a_shell(f"terminal-{os.getpid()}-job") as (pid, close_terminal, terminal):
        os.kill(pid, signal.SIGHUP)
        read_until(terminal, b"reload requested")
        close_terminal()
        wait_until(lambda: not is_alive(pid), what="the end of the cluster")


@pytest.mark.skipif(sys.platform != "linux", reason="it needs the tools of Linux")
@pytest.mark.real_limits
def test_a_detached_cluster_outlives_its_terminal_and_reloads_at_a_later_signal() -> None:
    name = f"terminal-{os.getpid()}-detached"
    with job_of_a_shell(name) as (pid, close_terminal, _):
        close_terminal()
        time.sleep(3 * CLOSING_S)  # nothing shows when the cluster has forgotten its terminal
        before = worker_pids(name)
        os.kill(pid, signal.SIGHUP)
        wait_until(lambda: len(worker_pids(name) - before) == 2, what="two new workers")


@pytest.mark.skipif(sys.platform != "linux", reason="it needs the tools of Linux")
@pytest.mark.job_control
def test_a_background_cluster_on_a_tostop_terminal_logs_and_keeps_its_workers() -> None:
    """To write there brings the signal that takes a worker away, unless the writer blocks it."""
    name = f"terminal-{os.getpid()}-background"
    with at_terminal(name, *IN_THE_BACKGROUND) as (shell, terminal):
        read_until(terminal, b"echo-2      ready")
        assert [worker["name"] for worker in ask(name, "status", PATIENCE_S)["workers"]] == [
            "echo-1",
            "echo-2",
        ]
        ask(name, "stop", PATIENCE_S)
        assert shell.wait(PATIENCE_S) == 0
