"""The stack of a hang, temporary directories, and the marks of processes."""

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from balancer import Cluster, current
from balancer.containment import leftovers, marks, temp_dirs
from balancer.containment.handover import new_handover
from balancer.containment.stacks import own_stack
from balancer.remote.supervisor.supervisor import Supervisor
from tests.support.processes import is_alive, running
from tests.support.waiting import wait_until

OURS = '  File "/env/lib/python3.11/site-packages/balancer/worker/handler.py", line 9 in handle'
WAITS = '  File "/usr/lib/python3.11/subprocess.py", line 5 in wait'
THREAD = '  File "/usr/lib/python3.11/threading.py", line 7 in run'
USERS = '  File "/srv/jobs.py", line 3 in convert'
SCRIPT = '  File "/env/bin/failover-cluster", line 8 in <module>'


def test_a_stack_keeps_the_frames_of_the_user_and_what_they_call():
    written = ["Fatal Python error: Aborted", "", "Thread 0x3 (most recent call first):", OURS]
    written += ["Thread 0x2 (most recent call first):", USERS, THREAD]
    written += ["Current thread 0x1 (most recent call first):", WAITS, USERS, THREAD, OURS, SCRIPT]
    assert own_stack([*written, "Extension modules: zmq (total: 1)"]) == [
        "The main thread is here (most recent call first):",
        WAITS,
        USERS,
        "Another thread is here (most recent call first):",
        USERS,
    ]


def test_a_stack_without_frames_of_the_user_stays_whole():
    assert own_stack(["Thread 0x1 (most recent call first):", WAITS, OURS])[1:] == [WAITS, OURS]


def test_only_directories_with_the_prefix_are_removed_and_no_link_is_followed(tmp_path):
    prefix, other = (temp_dirs.new_prefix({"TMPDIR": str(tmp_path)}) for _ in range(2))
    for path in (f"{prefix}a/locked/inner", f"{other}a/kept"):
        os.makedirs(path)
    os.symlink(f"{other}a", f"{prefix}a/link")
    os.symlink(f"{other}a", f"{prefix}link")
    os.chmod(f"{prefix}a/locked", 0o500)
    list(temp_dirs.remove_in_steps(prefix))
    assert not os.path.exists(f"{prefix}a")
    assert os.listdir(f"{other}a") == ["kept"]


def test_clearing_pauses_between_files_when_its_time_is_over(tmp_path, monkeypatch):
    monkeypatch.setattr(leftovers, "REMOVING_S_MAX", 0)
    left = leftovers.Leftovers(new_handover({"TMPDIR": str(tmp_path)}))
    for number in range(3):
        os.makedirs(f"{left.handover.temp_prefix}a/{number}")
    assert not left.clear(1)
    assert len(os.listdir(f"{left.handover.temp_prefix}a")) == 2
    wait_until(lambda: left.clear(1))
    assert not os.listdir(tmp_path)


@pytest.mark.parametrize(("sender", "unwinds"), [(b"ordered", True), (b"next", False)])
def test_a_kill_order_unwinds_only_a_request_of_its_own_link(sender, unwinds):
    ends = []
    worker = SimpleNamespace(
        request=SimpleNamespace(sender=b"ordered"),
        containment=SimpleNamespace(end=lambda may_unwind: ends.append(may_unwind)),
    )
    options = SimpleNamespace(name="one", memory_limit=None)
    supervisor = Supervisor(options, [], "", None)
    supervisor._worker = worker
    supervisor.on_kill_order(b"ordered", may_unwind=True)
    worker.request.sender = sender
    supervisor._end_if_given_up(worker)
    supervisor.loop.close()
    assert ends == [unwinds]


def name_temp_dir(request):
    return str(current().temp_dir) if current().temp_dir.is_dir() else None


def test_a_handler_in_the_callers_process_has_a_temp_dir_too():
    with Cluster(name_temp_dir, workers=0) as cluster:
        assert not os.path.exists(cluster.call(0))


NESTED = """
import os, signal, sys
from balancer.containment import marks
marks.mark_this_process(int(sys.argv[1]))
marks.mark_this_process(marks.new_mark())
for _ in range(5):
    os.fork()
    os.setpgid(0, 0)
os.write(1, b"%d\\n" % os.getpid())
signal.alarm(60)
signal.pause()
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has marks")
def test_a_mark_finds_the_processes_of_an_inner_worker_and_no_others():
    mark = marks.new_mark()
    with running([sys.executable, "-c", NESTED, str(mark)], stdout=subprocess.PIPE) as process:
        pids = {int(process.stdout.readline()) for _ in range(32)}
        assert marks.kill_all_marked(marks.new_mark()) == set()
        assert marks.kill_all_marked(marks.NO_MARK) == set()
        assert marks.kill_all_marked(mark) == pids
        wait_until(lambda: not any(map(is_alive, pids)))


DESCENDANT = """
import os
from balancer.containment import handover, leftovers, marks
note = handover.new_handover({})
marks.mark_this_process(note.mark)
if os.fork() == 0:
    leftovers.clear_after_killed_launcher([note.text])
else:
    raise SystemExit(os.wait()[1])
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has marks")
def test_a_launcher_that_descends_from_an_old_worker_spares_itself_and_its_parent():
    subprocess.run([sys.executable, "-c", DESCENDANT], check=True)
