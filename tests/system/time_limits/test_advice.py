"""A request that gets a 413, 503 or 504 with advice is answered once the advice is followed."""

import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import numpy
import pytest

from balancer import Cluster, task
from tests.support.clients import asker
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.steps import WORK
from tests.support.machines.remote_worker import linked
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.short_limit


def work(request):
    time.sleep(request if isinstance(request, float) else 0)
    return request


@task(try_timeout=0.2, retries=0)
def limited(request):
    return work(request)


def errors_of(requests, timeout=PATIENCE_S, try_timeout_of_call=None, handler=work, **options):
    """Send the requests at once to a new cluster, and return the texts of its errors."""
    with Cluster(handler, **{"workers": 1, **options}) as cluster, ThreadPoolExecutor(9) as threads:

        def send(request):
            return cluster.send(request, timeout=timeout, try_timeout=try_timeout_of_call)

        return [reply.error for reply in threads.map(send, requests) if reply.status != 200]


QUEUE = "in the queue: add workers, or give the call a longer timeout"
LONG = r"set Cluster\(try_timeout=...\) above your longest job"


@pytest.mark.parametrize(
    ("requests", "before", "advice", "after"),
    [
        ([2.0] * 3, {"timeout": 3}, QUEUE, {"timeout": 3, "workers": 3}),
        ([0.4] * 5, {"timeout": 1}, QUEUE, {}),
        ([0.4] * 5, {"deadline_max": 1, "deadline": 1, "try_timeout": 0.9}, "deadline_max", {}),
        ([1.0], {"timeout": 0.3}, "give the call a longer timeout", {"timeout": 20}),
        ([1.0], {"try_timeout": 0.2}, LONG, {"try_timeout": 20}),
        (
            [1.0],
            {"try_timeout_of_call": 0.2},
            "the call's try_timeout",
            {"try_timeout_of_call": 20},
        ),
        ([1.0], {"handler": limited}, r"@task\(try_timeout=0.2\): raise that limit", {}),
        ([""], {}, "on_empty='answer'", {"on_empty": "answer"}),
        ([bytes(5000)], {"max_body": 1000}, "max_body", {"max_body": 6000}),
    ],
)
def test_the_advice_helps(requests, before, advice, after):
    errors = errors_of(requests, **before)
    assert errors
    assert all(re.search(advice, one) for one in errors), errors
    assert advice != QUEUE or not any("try_timeout" in one for one in errors)
    assert errors_of(requests, **after) == []


def test_an_overloaded_pool_answers_fewer_requests():
    with Cluster(work, workers=1) as cluster, ThreadPoolExecutor(6) as threads:

        def error_of(request):
            return cluster.send(request, timeout=2.5).error or ""

        advice = "send fewer requests, or add workers"
        wait_until(lambda: advice in "".join(threads.map(error_of, [1.0] * 12)))
        cluster.call(0, timeout=PATIENCE_S)  # the worker has ended its last job
        assert [*map(error_of, [1.0] * 2)] == ["", ""]


def test_a_stop_with_a_longer_drain_timeout_answers_a_long_job(gate):
    @contextmanager
    def stop_during_job(drain_timeout):
        options = ("-w", "1", "--try-timeout", "4m", "--drain-timeout", drain_timeout)
        with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:
            job = client.send({"until": gate.path})
            cluster.wait_for_holder()
            cluster.launcher.terminate()
            cluster.wait_for_log("draining")
            yield lambda: client.reply(job)

    with stop_during_job("100ms") as reply:
        assert "raise drain_timeout" in reply().fields["error"]
    with stop_during_job("4m") as reply:
        time.sleep(0.5)  # the job outlasts the first limit
        gate.open()
        assert reply().status == 200


def test_an_array_that_is_too_large_as_a_list_arrives_by_each_advice(tmp_path):
    address = f"ipc://{tmp_path}/w"
    array = numpy.arange(240_000).astype("u1")

    def reply_with(max_body=300_000):
        with Cluster({"name": "own", "endpoints": [address]}, max_body=max_body) as cluster:
            return cluster.send(array, timeout=PATIENCE_S)

    with running([sys.executable, "-m", "tests.support.machines.pyzmq_worker", address, "length"]):
        refused = reply_with()
        assert refused.status == 413
        assert re.search("raise max_body. .* 'failover-cluster worker'", refused.error)
        needed_bytes = 10 * len(array)  # in msgpack, a number takes at most 9 bytes
        assert reply_with(max_body=needed_bytes).body == len(array)
    with running([sys.executable, "-m", "balancer.worker", f"{__name__}:size", "--bind", address]):
        assert reply_with().body == len(array)


@pytest.mark.parametrize("concurrency", ["1", "2"])
def test_a_request_that_a_remote_worker_cannot_receive_names_its_limit(tmp_path, concurrency):
    requests = [b"a", bytes(3_000_000), b"b", bytes(1_500_000), b"c"]

    def echo_all(max_body):
        arguments = ("--max-body", max_body, "--concurrency", concurrency)
        options = {"handler": "tests.system.time_limits.test_advice:size", "arguments": arguments}
        with linked(tmp_path, "--batch-max", "8", **options) as (_, cluster):
            [*cluster.client.map([b"warms the batches up"] * 200)]
            results = [*cluster.client.map(requests, return_exceptions=True)]
        assert "is lost" not in cluster.log()
        return results, cluster.log()

    results, log = echo_all("1MiB")
    error = results.pop(1)
    assert results == [1, 1, 1_500_000, 1]
    assert (error.reason, error.may_have_run) == ("exhausted", False)
    assert "max_body of 1MiB" in log
    advised = re.search(r"max_body of 1MiB; start the worker with --max-body (\d+)", str(error))[1]
    assert echo_all(advised)[0] == [*map(len, requests)]


def size(request):
    return len(request)
