"""A ``Client`` under gevent. Give pytest the path of this file to run it."""

import subprocess
import sys
from pathlib import Path

import pytest

from balancer import Cluster
from tests.support.ports import free_address
from tests.support.waiting import NEVER_S, PATIENCE_S
from tests.system.clients import ending_program

pytestmark = pytest.mark.green_threads

STEPS = [
    "from balancer import Client, DeadlineExceeded",
    f"client = Client(sys.argv[1], timeout={NEVER_S})",
    "assert client.call(0) == 0",
]
JOBS = """
import os, time
from balancer import current

def work(request):
    if request == "crash" and current().attempt == 1:
        os._exit(9)
    while request == "hang" or (request == "wait" and not os.path.exists("go")):
        time.sleep(0.01)
    while str(request).startswith("gate") and not os.path.exists(request):
        time.sleep(0.01)
    return request
"""
CALLS = """
def ask(one):
    return client.call(one), client.submit(one).result(), *client.map([one]), *client.stream(one)

waiting = gevent.spawn(client.call, "wait")
greenlets = [gevent.spawn(ask, n) for n in range(8)]
assert [one.get() for one in greenlets] == [(n,) * 4 for n in range(8)]
open("go", "w").close()
assert waiting.get() == "wait"
assert gevent.spawn(client.call, "crash").get() == "crash"
try:
    client.call("hang", timeout=0.2)
except DeadlineExceeded:
    print(client.call("done"))
"""


@pytest.mark.parametrize("steps_before_patch", range(len(STEPS) + 1))
def test_greenlets_share_a_client_whenever_gevent_patches(
    tmp_path, monkeypatch, steps_before_patch
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "green_jobs.py").write_text(JOBS)
    steps = STEPS.copy()
    steps.insert(steps_before_patch, "gevent.monkey.patch_all()")
    code = "\n".join(["import sys, gevent.monkey", *steps, CALLS])
    with Cluster("green_jobs:work", workers=3, try_timeout=NEVER_S, drain_timeout=0.1) as cluster:
        command = [sys.executable, "-c", code, cluster.address]
        run = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert (run.returncode, run.stdout) == (0, "done\n"), run.stderr


@pytest.mark.parametrize("moment", ["before the import", "after the import", "after a call"])
def test_no_way_to_patch_stalls_a_client(tmp_path, monkeypatch, moment):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "green_jobs.py").write_text(JOBS)
    program = Path(__file__).with_name("gevent_program.py")
    with Cluster("green_jobs:work", workers=2, try_timeout=NEVER_S, drain_timeout=0.1) as cluster:
        command = [sys.executable, program, cluster.address, moment, str(PATIENCE_S), str(NEVER_S)]
        run = subprocess.run(command, capture_output=True, text=True)
    assert (run.returncode, run.stdout) == (0, ""), run.stderr


ENDING_THREADS = """
import gevent.monkey; gevent.monkey.patch_all()
import os, sys
from gevent.threadpool import ThreadPool
from balancer import Client
client = Client(sys.argv[1:])
for n in range(20):
    pool = ThreadPool(1)
    hub, answer = pool.apply(lambda: (gevent.get_hub(), client.submit(n).result()))
    assert answer == n
    pool.kill()
    while not hub.dead:
        gevent.sleep(0.01)
    print(len(os.listdir("/dev/fd")), len(client._submitted))
"""


@pytest.mark.parametrize("others", [[], ["ipc://nobody"]], ids=["one address", "two addresses"])
def test_ended_threads_of_the_pool_leave_no_connections_behind(tmp_path, monkeypatch, others):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "green_jobs.py").write_text(JOBS)
    with Cluster("green_jobs:work", workers=1) as cluster:
        command = [sys.executable, "-c", ENDING_THREADS, cluster.address, *others]
        run = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert (run.returncode, run.stderr) == (0, ""), run.stderr
    counts = [tuple(map(int, line.split())) for line in run.stdout.splitlines()]
    descriptors, submitters = zip(*counts, strict=True)
    assert descriptors[-1] - descriptors[0] < 10  # each connection has at least three
    assert set(submitters) == {1}


def run_beside_cluster(program):
    """Run the program with the address of a cluster as its argument, and return what it prints."""
    Path("green_jobs.py").write_text(JOBS)
    with Cluster("green_jobs:work", workers=1, try_timeout=NEVER_S, drain_timeout=0.1) as cluster:
        command = [sys.executable, "-c", program, cluster.address]
        run = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert run.returncode == 0, run.stderr
    return run.stdout


MANY_WAITING = """
import gevent.monkey; gevent.monkey.patch_all(thread={patches_threads})
import os, sys
from balancer import Client
client = Client(sys.argv[1], timeout={timeout_s})
client.call(0)
before = len(os.listdir("/dev/fd"))
greenlets = [gevent.spawn(client.call, "wait") for _ in range(100)]
gevent.idle()
print(len(os.listdir("/dev/fd")) - before)
open("go", "w").close()
assert [one.get() for one in greenlets] == ["wait"] * 100
"""


@pytest.mark.parametrize("patches_threads", [False, True])
def test_waiting_greenlets_share_their_descriptors(tmp_path, monkeypatch, patches_threads):
    monkeypatch.chdir(tmp_path)
    program = MANY_WAITING.format(patches_threads=patches_threads, timeout_s=NEVER_S)
    assert int(run_beside_cluster(program)) < 10


FORK_DURING_A_CALL = f"""
import gevent.monkey; gevent.monkey.patch_all()
import os, sys
from balancer import Client
client = Client(sys.argv[1], timeout={NEVER_S})
client.call(0)
waiting = gevent.spawn(client.call, "wait")
gevent.idle()
if os.fork() == 0:
    open("go", "w").close()
    waiting.join()
    print("child:", type(waiting.exception).__name__, flush=True)
    os._exit(0)
gevent.monkey.get_original("os", "wait")()  # blocks all greenlets, so the child can read first
print("parent:", waiting.get())
"""


def test_a_forked_copy_of_a_waiting_greenlet_leaves_the_answer_to_the_parent(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert run_beside_cluster(FORK_DURING_A_CALL) == "child: RuntimeError\nparent: wait\n"


def test_greenlets_wait_side_by_side_on_a_system_without_epoll(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    program = MANY_WAITING.format(patches_threads=True, timeout_s=NEVER_S)
    assert int(run_beside_cluster(f"import select; vars(select).pop('epoll', 0){program}")) < 10


def test_all_submitted_calls_run_before_the_program_exits(tmp_path):
    command = [sys.executable, "-m", ending_program.__name__, "gevent", tmp_path]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=True)
    assert "Traceback" not in done.stderr
    assert len((tmp_path / "begun").read_text().split()) == ending_program.CALLS


FIRST_CLIENTS = """
import gevent.monkey; gevent.monkey.patch_all()
import sys
from balancer import Client

def ask(number):
    with Client(sys.argv[1]) as client:
        return client.call(number)

def ask_later(number):
    gevent.monkey.get_original("time", "sleep")(0.5)
    return ask(number)

pool = gevent.get_hub().threadpool
tasks = [pool.spawn(ask_later, number) for number in range(pool.maxsize)]
print(ask(-1), [task.get() for task in tasks] == [*range(pool.maxsize)])
"""


def test_the_first_client_does_not_wait_for_pool_threads_that_wait_for_it(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "green_jobs.py").write_text(JOBS)
    with Cluster("green_jobs:work", workers=1, bind=free_address()) as cluster:
        command = [sys.executable, "-c", FIRST_CLIENTS, cluster.address]
        run = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert (run.returncode, run.stdout) == (0, "-1 True\n"), run.stderr
