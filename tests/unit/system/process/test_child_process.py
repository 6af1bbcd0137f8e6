"""One child process: how it is started, what it says, how it ends."""

import os
import selectors
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import psutil
import pytest

from balancer.system.process.child_process import READ_BYTES, Process, python
from balancer.system.process.output_records import RECORD_BYTES_MAX
from tests.support.processes import PROJECT, is_alive, is_stopped, running
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.worker_process import wait_until_gone


class Parent:
    """Starts modules that a test has written, and listens to them."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.selector = selectors.DefaultSelector()
        self.lines: list[str] = []
        self.processes: list[Process] = []

    def start(self, code: str, *arguments: str, outlives_sigterm: bool = False) -> Process:
        name = f"child_{len(self.processes)}"
        (self.directory / f"{name}.py").write_text(code)
        command = [*python(name), *arguments]
        process = Process(
            command, self.selector, self.lines.append, outlives_sigterm=outlives_sigterm
        )
        self.processes.append(process)
        return process

    def turn(self) -> None:
        for key, _ in self.selector.select(0.01):
            key.data()

    def wait_until(self, condition: Callable[[], object]) -> None:
        wait_until(condition, step=self.turn)

    def close(self) -> None:
        for process in self.processes:
            process.kill_group()
            if process.exit_cause is None:
                self.wait_until(process.reap)
            process.connection.close()
        self.selector.close()


@pytest.fixture
def parent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Parent]:
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    parent = Parent(tmp_path)
    yield parent
    parent.close()


LAUNCHER = """
import selectors, signal, sys
from balancer.system.process.child_process import Process, python
Process([*python("orphan"), *sys.argv[1:]], selectors.DefaultSelector(), print)
signal.pause()
"""
ORPHAN = """
import os, sys, time
launcher_pid = int(sys.argv[-1])
open(sys.argv[1], "w").close()
while os.getppid() == launcher_pid:
    time.sleep(0.01)
try:
    print("said by an orphan")
    outcome = "printed"
except OSError as error:
    outcome = repr(error)
open(sys.argv[2], "w").write(outcome)
"""


def test_a_child_can_print_after_its_launcher_was_killed(tmp_path: Path) -> None:
    """Else its client would be told of an error of the handler, which lives a moment longer."""
    (tmp_path / "orphan.py").write_text(ORPHAN)
    has_begun, outcome = tmp_path / "begun", tmp_path / "outcome"
    command = [sys.executable, "-c", LAUNCHER, str(has_begun), str(outcome)]
    environment = {**os.environ, "PYTHONPATH": f"{tmp_path}{os.pathsep}{PROJECT}"}
    with running(command, env=environment):
        wait_until(has_begun.exists)
    wait_until(lambda: outcome.exists() and outcome.read_text())
    assert outcome.read_text() == "printed"


# --- how it starts --------------------------------------------------------------------------------


def test_a_child_gets_its_arguments_and_a_socket_to_the_launcher(parent: Parent) -> None:
    process = parent.start("import sys; print(*sys.argv[1:])", "one", "two")
    parent.wait_until(lambda: parent.lines)
    words = parent.lines[0].split()
    assert words[:3] == ["one", "two", "--launcher-fd"]
    assert words[4:] == ["--launcher-pid", str(os.getpid())]
    process = parent.start(
        "import socket, sys\nsocket.socket(fileno=int(sys.argv[2])).sendall(b'hello')"
    )
    process.connection.settimeout(PATIENCE_S)
    assert process.connection.recv(10) == b"hello"
    assert process.connection.recv(10) == b"", "nobody else holds the other end"


def test_a_child_leads_a_session_of_its_own(parent: Parent) -> None:
    process = parent.start("import os; print(os.getsid(0), os.getpgrp())")
    parent.wait_until(lambda: parent.lines)
    assert parent.lines == [f"{process.pid} {process.pid}"]


def test_a_child_has_an_empty_stdin_and_inherits_only_two_more_descriptors(parent: Parent) -> None:
    code = "import os, sys\nprint(repr(sys.stdin.read()), len(os.listdir('/dev/fd')))"
    parent.start(code)
    parent.wait_until(lambda: parent.lines)
    assert parent.lines == ["'' 6"], "the three, the socket, its pipe's end, the listing's own"


def test_the_current_directory_is_not_searched_for_our_modules(
    parent: Parent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    elsewhere = tmp_path / "elsewhere"
    (elsewhere / "workers").mkdir(parents=True)
    (elsewhere / "workers" / "__init__.py").write_text("raise SystemExit('the wrong one')")
    monkeypatch.chdir(elsewhere)
    parent.start("from workers import demo; print(demo.__name__, 'echo' in dir(demo))")
    parent.wait_until(lambda: parent.lines)
    assert parent.lines == ["workers.demo True"]


# --- what it says ---------------------------------------------------------------------------------


def test_stdout_and_stderr_of_a_child_come_line_by_line_in_order(parent: Parent) -> None:
    parent.start(
        "import sys\nfor n in range(3):\n    print('out', n)\n    print('err', n, file=sys.stderr)"
    )
    parent.wait_until(lambda: len(parent.lines) == 6)
    assert parent.lines == [f"{word} {n}" for n in range(3) for word in ("out", "err")]


def test_only_the_last_step_of_a_progress_bar_becomes_a_line(parent: Parent) -> None:
    parent.start(r"print('10 %\r20 %\r30 %\r'); print('Windows\r')")
    parent.wait_until(lambda: len(parent.lines) == 2)
    assert parent.lines == ["30 %", "Windows"]


def test_a_line_comes_when_it_is_printed_and_not_at_the_end(parent: Parent) -> None:
    parent.start("import time\nprint('now')\ntime.sleep(1000)")
    parent.wait_until(lambda: parent.lines == ["now"])


def test_a_long_line_is_cut_into_chunks(parent: Parent) -> None:
    parent.start(f"print('x' * {10 * RECORD_BYTES_MAX})\nprint('end')")
    parent.wait_until(lambda: "end" in parent.lines)
    assert sum(map(len, parent.lines[:-1])) == 10 * RECORD_BYTES_MAX
    assert max(map(len, parent.lines)) <= READ_BYTES + RECORD_BYTES_MAX


def test_bytes_that_are_no_text_are_shown_as_such(parent: Parent) -> None:
    parent.start(r"import os; os.write(1, b'\xff\xfe\n')")
    parent.wait_until(lambda: parent.lines)
    assert parent.lines == ["\ufffd\ufffd"]


def test_the_remaining_output_is_read_when_a_child_is_reaped(parent: Parent) -> None:
    """Up to what a pipe holds, and a broken last line as well."""
    process = parent.start("print('\\n'.join(map(str, range(1000))), end='')")
    wait_until_gone(process.pid)
    assert process.reap()
    assert parent.lines == [str(n) for n in range(1000)]


def test_endless_output_is_read_in_limited_portions(parent: Parent) -> None:
    parent.start("while True: print('x' * 1000)")
    parent.wait_until(lambda: len(parent.lines) > 100)
    for _ in range(10):
        before = len(parent.lines)
        parent.turn()
        assert len(parent.lines) - before < 200


# --- how it ends ----------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("code", "exit_code", "cause"),
    [
        ("", 0, "exited with code 0"),
        ("raise SystemExit(3)", 3, "exited with code 3"),
        ("import os; os.abort()", -6, "killed by SIGABRT"),
        ("import os, signal; os.kill(os.getpid(), 40)", -40, "killed by signal 40"),
    ],
)
def test_a_reaped_child_has_its_exit_code_and_cause(
    parent: Parent, code: str, exit_code: int, cause: str
) -> None:
    process = parent.start(code)
    parent.wait_until(process.reap)
    assert (process.exit_cause, process.exit_code) == (cause, exit_code)
    assert not psutil.pid_exists(process.pid), "it is no zombie"
    process.signal(signal.SIGTERM)
    process.kill_group()


def test_a_running_child_is_not_reaped(parent: Parent) -> None:
    process = parent.start("import time; time.sleep(1000)")
    assert not process.reap()
    assert process.exit_cause is None
    process.signal(signal.SIGTERM)
    parent.wait_until(process.reap)
    assert process.exit_cause == "killed by SIGTERM"


def test_a_child_that_must_survive_sigterm_does_so_from_its_start(parent: Parent) -> None:
    code = "import signal; print(int(signal.sigwait([signal.SIGTERM])))"
    process = parent.start(code, outlives_sigterm=True)
    process.signal(signal.SIGTERM)
    parent.wait_until(process.reap)
    assert (parent.lines, process.exit_code) == ([str(int(signal.SIGTERM))], 0)
    assert signal.SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, [])


START_A_CHILD = """
import subprocess
print(subprocess.Popen(["sleep", "1000"]).pid, flush=True)
"""


def test_killing_a_child_kills_its_children(parent: Parent) -> None:
    process = parent.start(f"{START_A_CHILD}\nimport time; time.sleep(1000)")
    parent.wait_until(lambda: parent.lines)
    process.kill_group()
    wait_until_gone(int(parent.lines[0]))
    parent.wait_until(process.reap)


def test_the_children_of_a_child_are_killed_when_it_is_reaped(parent: Parent) -> None:
    process = parent.start(START_A_CHILD)
    parent.wait_until(lambda: parent.lines)
    child = int(parent.lines[0])
    assert is_alive(child)
    parent.wait_until(process.reap)
    wait_until_gone(child)


def test_a_daemon_that_holds_the_output_pipe_is_not_waited_for(parent: Parent) -> None:
    """A daemon in a session of its own survives, and keeps the pipe open."""
    process = parent.start(START_A_CHILD.replace("])", "], start_new_session=True)"))
    try:
        parent.wait_until(process.reap)
        assert len(parent.selector.get_map()) == 0
    finally:
        parent.wait_until(lambda: parent.lines)
        os.kill(int(parent.lines[0]), signal.SIGKILL)


def test_a_paused_child_is_not_taken_for_dead(parent: Parent) -> None:
    """The ``waitid`` of macOS also reports a stopped child."""
    process = parent.start("import signal; signal.pause()")
    process.signal(signal.SIGSTOP)
    wait_until(lambda: is_stopped(process.pid))
    assert not process.reap()
    assert is_alive(process.pid)
