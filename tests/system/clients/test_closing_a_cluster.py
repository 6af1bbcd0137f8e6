"""``Cluster.close`` waits for the answers that somebody wants, and for no others."""

import logging
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer import Cluster
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

LARGE = "tests.system.clients.closing_jobs:large"
COUNT = "tests.support.handlers.keyed_jobs:count"
OPTIONS = {"workers": 1, "timeout": PATIENCE_S, "drain_timeout": f"{NEVER_S:g}s"}


@pytest.fixture
def whole_log(caplog):
    """Return a function that waits for the end of the cluster's log, and returns the log."""
    caplog.set_level(logging.INFO, "balancer")

    def read():
        wait_until(lambda: "cluster: stopped" in caplog.text)
        return caplog.text

    return read


def test_a_left_map_does_not_delay_the_close(tmp_path, whole_log):
    (tmp_path / "go").touch()
    with Cluster(LARGE, concurrency=8, **OPTIONS) as cluster:
        results = cluster.map([str(tmp_path)] * 40)
        for _ in range(6):
            next(results)
        results.close()
    assert "gave up" not in whole_log()


def test_an_interrupted_call_does_not_delay_the_close(tmp_path, whole_log):
    def interrupt():
        wait_until((tmp_path / "begun").exists)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR2)

    before = signal.signal(signal.SIGUSR2, signal.default_int_handler)
    try:
        with Cluster(LARGE, **OPTIONS) as cluster, ThreadPoolExecutor() as threads:
            threads.submit(interrupt)
            with pytest.raises(KeyboardInterrupt):
                cluster.call(str(tmp_path))
            (tmp_path / "go").touch()
    finally:
        signal.signal(signal.SIGUSR2, before)
    assert "gave up" not in whole_log()


@pytest.mark.parametrize("order", ["signal close", "close signal", "close close"])
def test_a_close_hurries_no_stop(order, tmp_path, whole_log):
    with ThreadPoolExecutor() as threads, Cluster(LARGE, **OPTIONS) as cluster:
        job = threads.submit(cluster.call, str(tmp_path))
        wait_until((tmp_path / "begun").exists)
        pid = cluster.status()["cluster"]["launcher_pid"]
        for step in order.split():
            if step == "signal":
                os.kill(pid, signal.SIGTERM)
            else:
                threads.submit(cluster.close)
            wait_until(lambda: cluster.status()["cluster"]["draining"])
        (tmp_path / "go").touch()
        assert len(job.result()) == 5_000_000
    assert "hurrying" not in whole_log()


def test_a_warning_names_the_half_read_stream_that_holds_the_close(caplog):
    with ThreadPoolExecutor() as threads, Cluster(COUNT, **OPTIONS) as cluster:
        chunks = cluster.stream(30)
        next(chunks)
        threads.submit(cluster.close)
        try:
            wait_until(lambda: "an open stream" in caplog.text)
        finally:
            assert list(chunks) == list(range(1, 30))
    assert " in count-1)" in caplog.text
