"""The rules of supervision, with a small real process and a short interval of the heartbeat."""

import signal
import sys
import time
from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.launcher import supervised_process
from balancer.launcher.supervised_process import MISSED_WHILE_FROZEN_MAX, SupervisedProcess
from balancer.system.process.event_loop import Loop
from tests.support.pings import INTERVAL_S
from tests.support.waiting import NEVER_S, Gate, wait_until

CHILD = """
import json, os, socket, sys, time
launcher = socket.socket(fileno=int(sys.argv[-3]))
for line in launcher.makefile("rb"):
    message = json.loads(line)
    while message["op"] == "work" and not os.path.exists(message["until"]):
        time.sleep(0.01)
    if message["op"] == "stop":
        break
    launcher.sendall(line)
"""


class Child(SupervisedProcess):
    """Sends each message back. It does not respond while it works."""

    module = "supervised_child"
    missed_pings_max = round(NEVER_S / INTERVAL_S)
    first_message = None

    def __init__(self, loop):
        self.lines, self.exit_causes, self.loop = [], [], loop
        console = Mock(write=lambda source, text, *_, **__: self.lines.append(text))
        super().__init__(Mock(loop=loop, console=console, config=Config(startup_timeout_s=0.01)))

    def _on_started(self):
        if self.first_message:
            self.send(self.first_message)

    def _on_ended(self, process):
        self.exit_causes.append(process.exit_cause)

    def turn(self):
        self.loop.after(INTERVAL_S, lambda: None)
        self.loop.turn()

    def wait_until(self, condition):
        wait_until(condition, step=self.turn)

    def wait_for_intervals(self, number):
        for _ in range(number):
            timer = self.loop.after(INTERVAL_S, lambda: None)
            self.wait_until(lambda timer=timer: timer.callback is None)

    def start_and_wait(self):
        self.start()
        self.wait_until(lambda: self.ping_s)
        return self.pid


@pytest.fixture
def child(tmp_path, monkeypatch):
    (tmp_path / "supervised_child.py").write_text(CHILD)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(supervised_process, "PING_INTERVAL_S", INTERVAL_S)
    loop = Loop()
    child = Child(loop)
    yield child
    child.kill()
    child.wait_until(lambda: child.process is None)
    loop.close()


@pytest.fixture
def gate(tmp_path):
    return Gate(tmp_path / "gate")


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells who is stopped")
def test_a_busy_process_outlasts_the_limit_for_a_frozen_one(child, gate):
    pid = child.start_and_wait()
    child.send({"op": "work", "until": gate.path})
    child.wait_for_intervals(4 * MISSED_WHILE_FROZEN_MAX)
    assert (child.pid, child.lines) == (pid, [])
    child.process.signal(signal.SIGSTOP)
    child.wait_until(lambda: child.exit_causes)
    assert child.lines[0] == f"does not respond (pid {pid}): killing it"


@pytest.mark.slow
def test_a_process_that_never_answers_again_is_replaced(child, gate):
    pid = child.start_and_wait()
    child.send({"op": "work", "until": gate.path})
    child.missed_pings_max = 3
    child.wait_until(lambda: child.exit_causes)
    child.missed_pings_max = Child.missed_pings_max
    child.wait_until(lambda: child.lines[-1] == f"back (pid {child.pid})")
    assert child.lines[0] == f"does not respond (pid {pid}): killing it"


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells who is stopped")
def test_a_pause_of_the_launcher_counts_as_one_interval(child, gate):
    child.first_message = {"op": "work", "until": gate.path}
    child.start()
    child.process.signal(signal.SIGSTOP)
    wait_until(lambda: child.process.is_frozen)
    time.sleep(4 * MISSED_WHILE_FROZEN_MAX * INTERVAL_S)
    child.loop.turn()
    child.process.signal(signal.SIGCONT)
    gate.open()
    child.wait_until(lambda: child.ping_s)
    assert child.lines == []


@pytest.mark.slow
def test_a_start_that_never_ends_is_repeated_with_backoff(child, gate, monkeypatch):
    monkeypatch.setattr(supervised_process, "START_TIMEOUT_MIN_S", 0.1)
    child.first_message = {"op": "work", "until": gate.path}
    child.start()
    child.wait_until(lambda: child.restarts == 2)
    assert child.lines[0].startswith("not ready within 0.1 s")
    assert "restarting in 0.1 s" in child.lines[1]
    assert "restarting in 0.2 s" in child.lines[3]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("op", "grace_s", "cause"),
    [("stop", NEVER_S, "exited with code 0"), ("ignored", 0.01, "killed by SIGKILL")],
)
def test_a_process_is_asked_to_stop_and_killed_if_it_does_not(child, op, grace_s, cause):
    child.start_and_wait()
    child.process.signal(signal.SIGSTOP)
    child.ask_to_stop({"op": op}, grace_s)
    child.wait_until(lambda: child.exit_causes)
    assert (child.exit_causes, child.restarts) == ([cause], 0)
