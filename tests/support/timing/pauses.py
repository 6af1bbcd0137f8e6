"""The plugin for ``pytest --pauses SECONDS``, which finds tests that depend on the machine's speed.

It stops one random process of each running test after another, as a busy machine may. The runner,
in which the test itself runs, is one of them. So the pauses come from the process that has started
the runners.
"""

import os
import random
import signal
import threading
import time
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.processes import is_stopped, process_tree
from tests.support.timing.limits import MARKERS

BETWEEN_PAUSES_S = (0.2, 1.0)
SHOWN_COMMAND_CHARACTERS_MAX = 160


class Pauser:
    """A thread that stops the processes of one runner."""

    def __init__(self, runner: int, pause_s: float) -> None:
        self.pauses: list[tuple[float, str]] = []
        """When each pause began, and which process it stopped."""
        self._runner, self._pause_s = runner, pause_s
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def close(self) -> None:
        self._is_over.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._is_over.wait(random.uniform(*BETWEEN_PAUSES_S)):
            pid = random.choice(list(process_tree(self._runner)))
            if not is_stopped(pid):
                with suppress(OSError):  # the process has ended
                    self._pause(pid)

    def _pause(self, pid: int) -> None:
        self.pauses.append((time.time(), self._describe(pid)))
        os.kill(pid, signal.SIGSTOP)
        self._is_over.wait(self._pause_s)
        if not _was_stopped_again(pid):
            os.kill(pid, signal.SIGCONT)

    def _describe(self, pid: int) -> str:
        if pid == self._runner:
            return "the test itself"
        words = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").split("\0")
        return " ".join([str(pid), *map(os.path.basename, words)])[:SHOWN_COMMAND_CHARACTERS_MAX]


def _was_stopped_again(pid: int) -> bool:
    """Return True if the test has sent its own SIGSTOP during the pause, which SIGCONT would undo.
    A stopped process takes no signals, so that one is still pending."""
    status = Path(f"/proc/{pid}/status").read_text(errors="replace")
    pending = int(status.partition("ShdPnd:")[2].split()[0], 16)
    return is_stopped(pid) and bool(pending >> (signal.SIGSTOP - 1) & 1)


def pytest_addoption(parser: pytest.Parser) -> None:
    meaning = "stop random processes of the running test, each time for so long"
    parser.addoption("--pauses", type=float, metavar="SECONDS", help=meaning)


def pytest_configure(config: pytest.Config) -> None:
    if not config.option.pauses or hasattr(config, "workerinput"):
        return
    if not os.path.exists("/proc/self/status"):
        raise pytest.UsageError("--pauses needs Linux")
    if not getattr(config.option, "numprocesses", 0):
        raise pytest.UsageError("--pauses needs pytest-xdist, and -n1 in place of -n0")
    config.pluginmanager.register(Pauses(config.option.pauses))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out the tests whose markers say that a pause can fail them."""
    if config.option.pauses:
        items[:] = [item for item in items if not any(map(item.get_closest_marker, MARKERS))]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    report.runner = os.getpid()
    return report


class Pauses:
    """The hooks of the process that has started the runners."""

    def __init__(self, pause_s: float) -> None:
        self._pause_s = pause_s
        self._pausers: dict[int, Pauser] = {}
        self._test_began_at: dict[int, float] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Begin the pauses at a runner's first report, and list them in the report of a failure."""
        runner = getattr(report, "runner", None)
        if runner is None:  # it has crashed
            return
        if runner not in self._pausers:
            self._pausers[runner] = Pauser(runner, self._pause_s)
        if report.when == "setup":
            self._test_began_at[runner] = report.start
        if report.failed:
            lines = [
                f"{time.strftime('%T', time.localtime(at))}.{int(at % 1 * 10)}  {process}"
                for at, process in self._pausers[runner].pauses
                if at + self._pause_s > self._test_began_at[runner]
            ]
            report.sections.append((f"pauses of {self._pause_s:g} s", "\n".join(lines)))

    @pytest.hookimpl(tryfirst=True)  # before the runners are told to end
    def pytest_sessionfinish(self) -> None:
        for pauser in self._pausers.values():
            pauser.close()
