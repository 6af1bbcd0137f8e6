"""Forks and timers that work in a plain Python also work beside a cluster, and in its workers."""

import signal
import subprocess
import sys

from balancer import Cluster
from tests.support.waiting import NEVER_S, PATIENCE_S
from tests.system.bad_code.fork_and_timer_jobs import Sampled, terminate_at_once

FORKS_DURING_THE_START = """
import os, sys, threading, time
from balancer import Cluster
from balancer.embedded import fork_lock

fork_lock.WAIT_S_MAX = float(sys.argv[1])
may_fork, has_forked = threading.Event(), threading.Event()
alive, alive_writer = os.pipe()

def let_the_other_thread_fork(event, arguments):
    if event == "subprocess.Popen":
        may_fork.set()
        has_forked.wait(float(sys.argv[2]))

def fork():
    may_fork.wait()
    if not os.fork():  # the child lives as long as its parent
        os.close(alive_writer)
        os.read(alive, 1)
        os._exit(0)
    has_forked.set()
    print("forked", flush=True)

sys.addaudithook(let_the_other_thread_fork)
threading.Thread(target=fork).start()
with Cluster("math:sqrt", workers=1, drain_timeout=600) as cluster:
    print(cluster.call(4), flush=True)
    if sys.argv[3:]:
        os._exit(0)
print("closed")
"""


def words_of_the_program(*arguments):
    command = [sys.executable, "-Wignore", "-c", FORKS_DURING_THE_START, *map(str, arguments)]
    return subprocess.check_output(command, text=True, timeout=PATIENCE_S).split()


def test_a_cluster_starts_and_closes_while_another_thread_forks():
    assert words_of_the_program(NEVER_S, 0.5) == ["forked", "2.0", "closed"]


def test_a_fork_does_not_wait_for_ever_for_a_start_that_waits_for_it():
    assert words_of_the_program(0.1, NEVER_S, "and exit") == ["forked", "2.0"]


def test_a_forked_child_dies_of_an_early_terminate():
    with Cluster(terminate_at_once, workers=1, try_timeout=NEVER_S, timeout=NEVER_S) as cluster:
        assert cluster.call(30) == [-signal.SIGTERM] * 30


def test_a_timer_that_keeps_frames_does_not_crash_a_worker_at_large_requests():
    with Cluster(Sampled, workers=1, try_timeout=NEVER_S) as cluster:
        for _ in range(15):
            assert cluster.call(bytes(12_000_000), once=True) == 12_000_000
