"""If a private part of the standard library changes, the error names the Python."""

import asyncio
import functools
import subprocess
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing

import pytest

from balancer.worker.lanes.thread_jobs import ThreadJobs
from balancer.worker.lanes.threads import LaneThread
from tests.support.waiting import PATIENCE_S

IDLE = """
from balancer.worker.lifetime.background_work import background_work
assert not (work := background_work()), work"""
TEMPLATE = """
from balancer.worker.preload.template_process import Template
def build():
    global lock
    lock = multiprocessing.get_context("spawn").Lock()
    return None, None
assert not Template(build, is_app=False).hazard"""
THREAD_JOBS = """
from balancer.worker.lanes.thread_jobs import ThreadJobs
ThreadJobs(loop, 2)"""
BEFORE = """
import asyncio, multiprocessing.resource_tracker, os
from concurrent.futures import process, thread
loop = asyncio.new_event_loop()
loop.set_default_executor(pool := thread.ThreadPoolExecutor())
"""
CHANGES = {
    "jobs of a thread pool": ("pool.submit(int).result(); del thread._WorkItem.run", IDLE),
    "threads of a thread pool": ("pool.submit(int).result(); del thread._threads_queues", IDLE),
    "thread of a process pool": ("del process._ExecutorManagerThread", IDLE),
    "default executor": ("del loop._default_executor", THREAD_JOBS),
    "name of an executor": ("del pool._thread_name_prefix", THREAD_JOBS),
    "resource tracker": ("del multiprocessing.resource_tracker._resource_tracker", TEMPLATE),
    "finalizer": ("del multiprocessing.util.Finalize(os, int)._callback", TEMPLATE),
    "environment": ("os.getenv = dict(os.environ).get", TEMPLATE),
}


def run(folder, code):
    command = [sys.executable, "-c", BEFORE + code]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=PATIENCE_S)


@pytest.fixture(scope="module")
def exit_code_without_change(tmp_path_factory):
    return functools.cache(lambda use: run(tmp_path_factory.mktemp("unchanged"), use).returncode)


@pytest.mark.parametrize("part", CHANGES)
def test_a_changed_private_part_is_noticed(tmp_path, exit_code_without_change, part):
    change, use = CHANGES[part]
    if use is TEMPLATE and sys.platform != "linux":
        pytest.skip("needs Linux")
    assert exit_code_without_change(use) == 0
    assert f"this Python (cpython {sys.version.split()[0]})" in run(tmp_path, change + use).stderr


@pytest.mark.parametrize("before", ["none", "of asyncio", "of the user"])
def test_only_a_default_executor_of_the_user_is_kept(before):
    with closing(asyncio.new_event_loop()) as loop:
        if before == "of the user":
            loop.set_default_executor(ThreadPoolExecutor())
        if before != "none":
            loop.run_until_complete(asyncio.to_thread(int))
        ThreadJobs(loop, 2).shutdown()
        try:
            is_kept = loop.run_until_complete(asyncio.to_thread(lambda: True))
        except RuntimeError:  # the job went to the executor that was shut down
            is_kept = False
    assert is_kept == (before == "of the user")


def test_a_thread_that_is_started_in_a_lane_is_no_daemon():
    lane, is_daemon = LaneThread(on_idle=lambda thread: None), Future()
    lane.jobs.put(lambda: is_daemon.set_result(threading.Thread().daemon))
    lane.start()
    assert is_daemon.result(PATIENCE_S) is False
    assert lane.daemon  # gevent would otherwise wait for it at the exit
