"""How often the cleanup after real workers searches the machine's processes, and what it finds."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest

from balancer.system.containment import marks
from balancer.system.containment.handover import new_handover
from balancer.system.containment.leftovers import Leftovers
from balancer.system.process.process_state import read_proc
from tests.support.processes import is_alive, running
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has marks")

NO_NAME = 54321


class Worker:
    """A marked shell that starts a detached program for each line that it reads."""

    def __init__(self, stack, **options):
        self.log = []
        self.leftovers = Leftovers(new_handover({}), self.log.append)
        mark = self.leftovers.handover.mark
        script = 'while read p; do setsid "$p" 60 >/dev/null & echo $!; done; exit 0'
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        options["preexec_fn"] = lambda: marks.mark_this_process(mark)
        self.process = stack.enter_context(running(["sh", "-c", script], **pipes, **options))
        stack.callback(marks.kill_all_marked, mark)

    def start_program(self, path="sleep"):
        print(path, file=self.process.stdin)
        pid = int(self.process.stdout.readline())
        wait_until(lambda: read_proc(pid, "comm") == b"sleep\n")
        return pid

    def die(self):
        os.kill(self.process.pid, signal.SIGKILL)
        self.wait()

    def wait(self):
        os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOWAIT)

    def clean_up(self):
        self.leftovers.note_programs(self.process.pid)
        exit_code = self.process.wait()
        wait_until(lambda: self.leftovers.clear(exit_code))


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def searches(monkeypatch):
    """Has an item for each time that the mark of the machine's first process was asked for."""
    looks, is_out_of_reach = [], marks._is_out_of_reach

    def look(pid):
        looks.extend([pid] * (pid == 1))
        return is_out_of_reach(pid)

    monkeypatch.setattr(marks, "_is_out_of_reach", look)
    return looks


def test_a_graceful_stop_needs_no_search(stack, searches):
    worker = Worker(stack)
    program = worker.start_program()
    worker.leftovers.note_stop(signal.SIGTERM)
    worker.process.stdin.close()
    worker.wait()
    worker.clean_up()
    assert (searches, worker.log, is_alive(program)) == ([], [], True)


def test_workers_that_die_together_share_a_search(stack, searches):
    workers = [Worker(stack) for _ in range(10)]
    program = workers[5].start_program()
    for worker in workers:
        worker.die()
    for worker in workers:
        worker.clean_up()
    assert len(searches) == 2
    assert not is_alive(program)
    assert workers[5].log == [f"subprocesses killed with the worker: sleep (pid {program})"]


def test_a_search_does_not_serve_a_worker_that_dies_later(stack):
    first, second = Worker(stack), Worker(stack)
    first.die()
    first.clean_up()
    program = second.start_program()
    second.die()
    second.clean_up()
    assert not is_alive(program)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_user_without_privileges_kills_a_setuid_program(stack):
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    folder.chmod(0o755)
    path = shutil.copy(shutil.which("sleep"), folder)
    os.chown(path, NO_NAME + 1, NO_NAME + 1)
    os.chmod(path, 0o4755)
    worker = Worker(stack, user=NO_NAME, cwd="/")
    program = worker.start_program(path)
    worker.die()
    # Only the saved user id stays root, so that the test can become root again.
    os.setresuid(NO_NAME, NO_NAME, 0)
    try:
        worker.clean_up()
    finally:
        os.setresuid(0, 0, 0)
    assert not is_alive(program)
