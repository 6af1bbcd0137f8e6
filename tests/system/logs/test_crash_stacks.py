"""The log of a crash shows the frame that has crashed and the user's frames, and none of ours."""

import re
import sys

import pytest

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = "tests.system.logs.crashing_jobs"
LAST_LINE = "Extension modules:"


def functions_in_first_crash(log):
    """Wait for the stack of a crash in the text that ``log`` returns, and name its functions."""
    wait_until(lambda: LAST_LINE in log(), what="the stack of the crash")
    return re.findall(r", line \d+ in ([\w<>]+)", log().partition(LAST_LINE)[0])


def functions_in_crash_of(handler, options, requests=1):
    with (
        LaunchedCluster(f"{JOBS}:{handler}", "-w1", *options.split(), *LONG_TIMEOUTS) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        list(client.map(range(requests), once=True, window=requests, return_exceptions=True))
        return functions_in_first_crash(cluster.log)


@pytest.mark.parametrize(
    ("handler", "options"),
    [
        ("crash_in_task", "--concurrency 2 --log-format json"),
        ("crash_in_child", "--preload"),
    ],
)
def test_a_crash_shows_only_the_users_frames(handler, options):
    assert functions_in_crash_of(handler, options) == ["string_at", "crash", handler]


def test_a_crash_among_more_threads_than_python_writes_shows_the_thread_that_crashed():
    handler = "crash_among_newer_threads"
    functions = functions_in_crash_of(handler, "--concurrency 128", requests=110)
    assert functions == ["string_at", "crash", handler]


def test_a_crash_of_a_librarys_thread_shows_the_handler_whatever_the_concurrency():
    handler = "wait_for_crashing_thread"
    assert handler in functions_in_crash_of(handler, "--concurrency 128")


@pytest.mark.skipif(sys.platform != "linux", reason="preload needs Linux")
def test_a_crash_of_a_template_shows_only_the_users_frames():
    cluster = LaunchedCluster(f"{JOBS}:crash", "-w1", "--preload", env={"CRASH_AT_IMPORT": "1"})
    cluster.start()
    try:
        assert functions_in_first_crash(cluster.log) == ["string_at", "<module>"]
    finally:
        cluster.close()


def test_the_supervisor_of_a_remote_worker_shows_only_the_users_frames(tmp_path):
    with (
        Worker(tmp_path, f"{JOBS}:crash") as worker,
        cluster_for(tmp_path, worker.address, *LONG_TIMEOUTS) as cluster,
    ):
        wait_for_links(cluster, 1)
        cluster.client.send(0, once=True)
        assert functions_in_first_crash(worker.log) == ["string_at", "crash"]
