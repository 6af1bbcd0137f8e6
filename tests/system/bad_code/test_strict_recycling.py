"""With ``strict_recycling``, no process serves beyond its limit, and no request fails."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer import Cluster
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.processes import PROJECT

JOBS = "tests.system.bad_code.recycled_jobs"


def strict(name, **options):
    return Cluster(f"{JOBS}:{name}", workers=1, preload=True, strict_recycling=True, **options)


def served_by_each(client, calls):
    with ThreadPoolExecutor(calls) as threads:
        pids = threads.map(lambda _: client.call(0, once=True), range(calls))
        return list(Counter(pids).values())


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("limit", [1, 3])
@pytest.mark.parametrize("concurrency", [1, 8])
def test_each_process_serves_max_requests(concurrency, limit):
    with strict("pid", max_requests=limit, concurrency=concurrency) as cluster:
        assert set(served_by_each(cluster, 6)) == {limit}


@pytest.mark.parametrize("limit", [1, 3])
def test_the_rest_of_a_batch_goes_to_the_next_process(limit):
    with strict("Together", max_requests=limit, batch_max=8, batch_wait=0.1) as cluster:
        assert set(Counter(cluster.map([0] * 12)).values()) == {limit}


@pytest.mark.parametrize("concurrency", [1, 2])
def test_the_request_that_passes_max_rss_is_the_last(concurrency):
    with strict("pid", max_rss="60MiB", concurrency=concurrency) as cluster:
        assert cluster.call(0) == cluster.call(70 << 20) != cluster.call(0)


@pytest.mark.parametrize("concurrency", [1, 2])
def test_a_stream_at_the_limit_outlasts_stop_grace(concurrency):
    with strict("chunks", max_requests=1, concurrency=concurrency, stop_grace=0.3) as cluster:
        first, second = list(cluster.stream(8)), list(cluster.stream(1))
    assert first == first[:1] * 8
    assert second[0] not in first


@pytest.mark.parametrize("concurrency", ["1", "4"])
def test_a_remote_worker_is_strict_from_its_first_request(tmp_path, concurrency):
    arguments = "--concurrency", concurrency
    with (
        Worker(tmp_path, f"{JOBS}:pid", cwd=PROJECT, arguments=arguments) as worker,
        cluster_for(tmp_path, worker.address, "--max-requests=1", "--strict-recycling") as cluster,
    ):
        wait_for_links(cluster, 1)
        assert served_by_each(cluster.client, 4) == [1] * 4


@pytest.mark.parametrize(("limits", "count"), [({}, 1), ({"max_rss": "1GiB"}, 0)])
def test_the_log_says_if_there_is_no_limit(caplog, limits, count):
    strict("pid", **limits).close()
    assert caplog.text.count("set max_requests or max_rss") == count
