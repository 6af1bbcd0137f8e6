"""Several requests at once in a worker: tasks, threads, streams and their limit."""

import subprocess
import sys
from collections import Counter

import pytest

from balancer import HandlerError
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.concurrency.lane_cluster import lane_cluster


@pytest.mark.parametrize(("route", "is_main"), [("wait", True), ("wait_in_thread", False)])
def test_requests_spread_over_the_workers_and_each_knows_its_own_id(tmp_path, route, is_main):
    with lane_cluster(tmp_path) as (_, calls):
        results = calls.finish(calls.hold(route, 10))
    assert [one["n"] for one in results] == list(range(10))
    assert len({one["id"] for one in results}) == 10
    assert list(Counter(one["pid"] for one in results).values()) == [5, 5]
    assert {one["is_main"] for one in results} == {is_main}


def test_a_request_beyond_the_limit_waits_in_the_queue(tmp_path):
    with lane_cluster(tmp_path, workers=1, lanes=3) as (cluster, calls):
        held = [*calls.hold("wait", 3), calls.submit("wait")]
        wait_until(lambda: cluster.look()["queue"]["length"] == 1, what="a queued request")
        assert len(calls.noted("begun")) == 3
        assert len(calls.finish(held)) == 4


def test_a_session_key_names_a_process(tmp_path):
    with lane_cluster(tmp_path) as (_, calls):
        results = calls.finish(calls.hold("wait", 6, key="one session"))
    assert len({one["pid"] for one in results}) == 1


@pytest.mark.parametrize("route", ["count", "count_in_thread"])
def test_streams_of_one_worker_do_not_mix(tmp_path, route):
    with lane_cluster(tmp_path, workers=1, lanes=4) as (_, calls):
        request = {"folder": str(tmp_path), "to": 5}
        streams = [iter(calls.client.stream(request, route=route)) for _ in range(3)]
        rows = [[next(stream) for stream in streams] for _ in range(3)]
        assert [one[0] for one in calls.client.call(request, route=route)] == [0, 1, 2, 3, 4]
        assert [one[0] for one in streams[0]] == [3, 4]
        streams[1].close()
        calls.wait_for("closed", 3)
    assert [[chunk[0] for chunk in row] for row in rows] == [[0] * 3, [1] * 3, [2] * 3]
    ids = {tuple(chunk[1] for chunk in row) for row in rows}
    assert [len(set(one)) for one in ids] == [3]


@pytest.mark.parametrize("route", ["wait", "wait_in_thread"])
def test_an_exception_is_the_answer_to_its_own_request(tmp_path, route):
    with lane_cluster(tmp_path, workers=1) as (_, calls):
        held = calls.hold(route, 3)
        with pytest.raises(HandlerError, match="ValueError: no"):
            calls.submit(route, {"do": "raise"}).result(PATIENCE_S)
        assert [one["attempt"] for one in calls.finish(held)] == [1, 1, 1]


def test_a_worker_waits_at_its_end_for_a_thread_that_a_handler_has_started(tmp_path):
    with lane_cluster(tmp_path, workers=1) as (_, calls):
        calls.finish([calls.submit("wait_in_thread", {"do": "start_thread"})])
    assert len(calls.noted("ended")) == 1


def test_a_worker_refuses_batch_with_the_option():
    command = [
        sys.executable,
        "-m",
        "balancer.worker",
        "tests.system.concurrency.lane_jobs:Batches",
    ]
    command += ["--check", "--concurrency", "2"]
    ended = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=PATIENCE_S)
    assert ended.returncode == 2
    [line] = ended.stderr.splitlines()
    assert "cannot use the option 'concurrency'" in line
