"""A mark finds the processes that a worker has started."""

import os
import resource
import subprocess
import sys

import pytest

from balancer.system.containment import marks
from tests.support.processes import is_alive, running
from tests.support.waiting import wait_until

NESTED = """
import os, signal, sys
from balancer.system.containment import marks
marks.mark_this_process(int(sys.argv[1]))
marks.mark_this_process(marks.new_mark())
for _ in range(5):
    os.fork()
    os.setpgid(0, 0)
os.write(1, b"%d\\n" % os.getpid())
signal.alarm(60)
signal.pause()
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has marks")
@pytest.mark.parametrize("has_prlimit", [True, False])
def test_a_mark_finds_the_processes_of_an_inner_worker_and_no_others(monkeypatch, has_prlimit):
    if not has_prlimit:
        monkeypatch.delattr(resource, "prlimit", raising=False)
    mark = marks.new_mark()
    with running([sys.executable, "-c", NESTED, str(mark)], stdout=subprocess.PIPE) as process:
        pids = {int(process.stdout.readline()) for _ in range(32)}
        assert marks.kill_all_marked(marks.new_mark()) == set()
        assert marks.kill_all_marked(marks.NO_MARK) == set()
        assert marks.kill_all_marked(mark) == pids
        wait_until(lambda: not any(map(is_alive, pids)))
    assert marks.marks_of(process.pid) is None


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has marks")
def test_an_unlimited_resource_is_no_mark():
    assert resource.RLIM_INFINITY not in marks.marks_of(os.getpid())
