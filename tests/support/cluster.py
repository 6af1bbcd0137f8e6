"""A real cluster for a test: started through run_cluster.py, watched from outside, stopped."""

import contextlib
import io
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from itertools import count
from pathlib import Path
from typing import Any

from balancer.cli.main import main
from balancer.protocol.control.queries import ask
from tests.support.cluster_logs import SHOWN_CHARACTERS_MAX, ShownLog
from tests.support.ports import free_address
from tests.support.processes import PROJECT, is_alive, process_tree
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

LONG_TIMEOUTS = (
    *("--try-timeout", f"{NEVER_S}s", "--drain-timeout", f"{NEVER_S}s"),
    *("--deadline", f"{2 * NEVER_S}s", "--deadline-max", f"{2 * NEVER_S}s"),
    *("--stop-grace", f"{NEVER_S}s"),
)
"""No timeout of the cluster ends during a test. A later option replaces one of these."""
_numbers = count(1)


def run_cluster_command(*arguments: str, project: Path = PROJECT) -> list[str]:
    return [sys.executable, str(project / "run_cluster.py"), *arguments]


def command_here(*arguments: str) -> subprocess.CompletedProcess[str]:
    """What ``run_cluster.py`` does with a command, without the cost of a process."""
    output, errors = io.StringIO(), io.StringIO()
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(errors):
        code = main(list(arguments))
    return subprocess.CompletedProcess(arguments, code, output.getvalue(), errors.getvalue())


class LaunchedCluster:
    """A running cluster of its own name on an address of its own; use it as a context manager."""

    def __init__(
        self,
        *arguments: str,
        cwd: Path = PROJECT,
        env: dict[str, str] | None = None,
        bind: str | None = None,
        prefix: Sequence[str] = (),
        project: Path = PROJECT,
    ) -> None:
        """``prefix`` is a command that runs the launcher's own, ``bind`` an address if not any."""
        self.name = f"test-{os.getpid()}-{next(_numbers)}"
        self.address = bind or free_address()
        self._arguments = arguments
        self._prefix = prefix
        self._project = project
        self._cwd = cwd
        self._env = {**os.environ, **(env or {})}
        self._log_lines: list[str] = []
        self._shown_log: ShownLog | None = None

    def __enter__(self) -> LaunchedCluster:
        self.start()
        try:
            self.wait_for_log("ready on", "but waits for a worker in")
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def start(self) -> None:
        """Start the launcher and do not wait for anything."""
        self.started_at = time.monotonic()
        read_end, write_end = os.pipe()
        os.set_blocking(read_end, False)
        self._log_pipe = read_end
        self._partial = b""
        self._shown_log = self._shown_log or ShownLog(f"cluster {self.name}", self.log)
        arguments = [*self._arguments, "--name", self.name, "--bind", self.address]
        self.launcher = subprocess.Popen(
            [*self._prefix, *run_cluster_command(*arguments, project=self._project)],
            cwd=self._cwd,
            env=self._env,
            stdin=subprocess.DEVNULL,
            stdout=write_end,
            stderr=write_end,
        )
        os.close(write_end)

    def close(self) -> None:
        """Stop it if it runs, and kill it if open requests keep it. No process may stay alive."""
        tree = process_tree(self.launcher.pid)
        if self.launcher.poll() is None:
            self.launcher.send_signal(signal.SIGTERM)
            try:
                self.launcher.wait(5)
            except subprocess.TimeoutExpired:
                self.launcher.kill()
                self.launcher.wait()
        wait_until(lambda: not any(map(is_alive, tree)), what="the end of every process")
        self.log()
        os.close(self._log_pipe)
        self._log_pipe = -1  # its number may become that of another file
        self._shown_log.close()
        self._shown_log = None

    def log(self) -> str:
        """Everything that it has printed so far."""
        try:
            while data := os.read(self._log_pipe, 1 << 16):
                *lines, self._partial = (self._partial + data).split(b"\n")
                self._log_lines += [line.decode(errors="replace") for line in lines]
        except BlockingIOError, OSError:
            pass
        return "\n".join(self._log_lines)

    def is_log_pipe_full(self) -> bool:
        """Return True if the pipe of the log has no free page. A count of bytes cannot tell that,
        because its pages may be partly filled. Linux only."""
        with open(f"/proc/self/fd/{self._log_pipe}", "wb") as write_end:
            poll = select.poll()
            poll.register(write_end, select.POLLOUT)
            return not poll.poll(0)

    def wait_for_log(self, text: str, *others: str) -> str:
        """Wait for a line that holds one of the texts, and return the line."""

        def find() -> str | None:
            has_ended = self.launcher.poll() is not None
            lines = self.log().splitlines()
            line = next((line for line in lines if any(t in line for t in (text, *others))), None)
            assert line or not has_ended, f"the cluster has ended without {text!r} in its log"
            return line

        try:
            return wait_until(find, what=f"{text!r} in the log")
        except AssertionError as error:  # the longer runs have no report that shows the log
            raise AssertionError(f"{error}\n{self.log()[-SHOWN_CHARACTERS_MAX:]}") from None

    def look(self) -> dict[str, Any]:
        """What ``status --json`` says."""
        return ask(self.name, "status", PATIENCE_S)

    def worker(self, name: str) -> dict[str, Any]:
        """The worker of that name in ``status --json``."""
        return next(w for w in self.look()["workers"] if w["name"] == name)

    def kill(self, name: str, number: int = signal.SIGKILL) -> int:
        """Send the signal to the worker of that name; returns the pid that it went to."""
        pid = int(self.worker(name)["pid"])
        os.kill(pid, number)
        return pid

    def wait_for_workers(self, number: int) -> None:
        """Wait until so many workers are in rotation."""

        def is_complete() -> bool:
            workers = self.look()["workers"]
            return sum(w["state"] in ("idle", "busy") for w in workers) >= number

        wait_until(is_complete, what=f"{number} workers in rotation")

    def wait_for_holder(self, but: str = "") -> dict[str, Any]:
        """Wait until some worker is busy, another than ``but``, and return it."""
        return wait_until(
            lambda: next(
                (w for w in self.look()["workers"] if w["state"] == "busy" and w["name"] != but),
                {},
            ),
            what="a busy worker",
        )
