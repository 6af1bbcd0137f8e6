"""Run the launcher or a script under one real limit."""

import ctypes
import os
import resource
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
RESOURCES = {"descriptors": resource.RLIMIT_NOFILE, "processes": resource.RLIMIT_NPROC}
LAST_EXITS_S = 10
"""How long the other processes of a run may outlive its first one."""
PR_SET_CHILD_SUBREAPER = 36


@dataclass
class Limit:
    """A hard limit. That of processes counts each thread of the user, and does not bind root."""

    lacking: str
    count: int
    user: int

    def apply(self) -> None:
        if self.lacking == "processes":
            os.setgroups([])
            os.setgid(self.user)
            os.setuid(self.user)
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        resource.setrlimit(RESOURCES[self.lacking], (self.count, self.count))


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

    def __init__(self, limit: Limit, command: list[str | Path], folder: Path) -> None:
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
                preexec_fn=limit.apply,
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
        started = _Started(limit, [sys.executable, *arguments], Path(folder))
        try:
            yield started
        finally:
            started.kill()
