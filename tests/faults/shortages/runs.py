"""Run the launcher or a script under one real limit."""

import ctypes
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from balancer import Client
from balancer.errors import ClusterError
from tests.faults.shortages.verdict import PATIENCE_S, Run
from tests.support.ports import free_address
from tests.support.processes import PROJECT, process_tree, python_path

PROGRAM = Path(__file__).with_name("program.py")
RESOURCES = {"descriptors": "nofile", "processes": "nproc"}
LAST_EXITS_S = 10
"""How long the other processes of a run may outlive its first one."""
PR_SET_CHILD_SUBREAPER = 36


@dataclass
class Limit:
    """A hard limit. That of processes counts each thread of the user, and does not bind root."""

    lacking: str
    count: int
    user: int

    def command(self) -> list[str]:
        """Return the words that run a command under this limit."""
        limit = ["prlimit", "--core=0", f"--{RESOURCES[self.lacking]}={self.count}"]
        if self.lacking == "descriptors":
            return limit
        user = [f"--reuid={self.user}", f"--regid={self.user}", "--clear-groups"]
        # Python and the checkout may lie in a folder that only root can enter.
        access = ["--inh-caps=+dac_override", "--ambient-caps=+dac_override"]
        return ["setpriv", *user, *access, "env", "PYTHONDONTWRITEBYTECODE=1", *limit]


def adopt_orphans() -> None:
    """Keep each process of a run a descendant of this one, so that a leftover can be found."""
    if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise OSError("this process cannot adopt orphans")


def run_script(limit: Limit, *arguments: str) -> Run:
    """Run a function of ``program.py``."""
    with _started(limit, PROGRAM, *arguments) as started:
        started.wait()
        run = started.end()
    run.has_answered = "answer: 3.0\n" in run.output
    run.error = run.output.partition("raised: ")[2].partition("\n")[0]
    return run


def run_client_command(limit: Limit, addresses: str, key: str | None = None) -> Run:
    """Call a cluster from the command line."""
    options = [f"--connect={address}" for address in addresses.split()]
    options += ["--timeout=10s", "--json", *([f"--key={key}"] if key else [])]
    with _started(limit, "-m", "balancer.client", *options, "9") as started:
        started.wait()
        run = started.end()
    run.has_answered = "3.0" in run.output.splitlines()
    return run


def run_launcher(limit: Limit) -> Run:
    """Start a cluster from the command line, call it, and stop it."""
    address, answer = free_address(), None
    options = ("-w", "2", "--bind", address, "--runtime-dir", ".")
    with _started(limit, "-m", "balancer", "math:sqrt", *options) as started:
        while answer is None and started.goes_on():
            with suppress(ClusterError), Client(address, timeout=0.5) as client:
                answer = client.call(9)
        if answer is not None:
            started.process.terminate()
            started.deadline = time.monotonic() + PATIENCE_S
            started.wait()
        run = started.end()
    run.has_answered = answer == 3
    return run


class _Started:
    """The processes of one run."""

    def __init__(self, command: list[str | Path], folder: Path) -> None:
        self._others = process_tree(os.getpid())
        self._log = folder / "output"
        variables = {"PYTHONPATH": python_path(PROJECT), "HOME": folder, "TMPDIR": folder}
        with self._log.open("a") as log:
            self.process = subprocess.Popen(
                command,
                cwd=folder,
                env=os.environ | variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.deadline = time.monotonic() + PATIENCE_S

    def goes_on(self) -> bool:
        self._reap()
        return self.process.poll() is None and time.monotonic() < self.deadline

    def wait(self) -> None:
        while self.goes_on():
            time.sleep(0.02)

    def end(self) -> Run:
        """Wait for the last processes, and return what the run has shown."""
        exit_code, deadline = self.process.poll(), time.monotonic() + LAST_EXITS_S
        while (left := self._reap()) and exit_code is not None and time.monotonic() < deadline:
            time.sleep(0.02)
        output = self._log.read_text(errors="replace")
        return Run(exit_code, False, output, output, len(left))

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        while left := self._reap():
            for pid in left:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)

    def _reap(self) -> set[int]:
        """Reap the orphans, because a zombie counts as a process. Return the processes left."""
        left = process_tree(os.getpid()) - self._others
        for pid in left - {self.process.pid}:
            with suppress(ChildProcessError):
                os.waitpid(pid, os.WNOHANG)
        return left


@contextmanager
def _started(limit: Limit, *arguments: str | Path) -> Iterator[_Started]:
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        if limit.lacking == "processes":
            os.chown(folder, limit.user, limit.user)
        started = _Started([*limit.command(), sys.executable, *arguments], Path(folder))
        try:
            yield started
        finally:
            started.kill()
