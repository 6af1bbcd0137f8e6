"""``submit`` on a real cluster: workers are killed for cancelled calls, and for no others."""

import asyncio
from contextlib import closing

import pytest

from balancer import AsyncClient, Client, Cluster
from tests.support.cluster import command_here
from tests.support.handlers import embedded_jobs as jobs
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.system.clients.held_requests import Requests


def start(**options):
    return Cluster(jobs.note_and_wait, **jobs.LONG_LIMITS, **options)


@pytest.fixture(scope="module")
def cluster():
    with start(workers=1) as cluster:
        yield cluster


@pytest.fixture
def requests(tmp_path):
    return Requests(tmp_path)


def pids(cluster):
    return {worker["pid"] for worker in cluster.status()["workers"]}


def wait_for_queue(cluster, length):
    wait_until(lambda: cluster.status()["queue"]["length"] == length, what=f"{length} that wait")


def test_cancelling_kills_the_worker_of_a_running_call_and_no_other_repeats_it(requests):
    with start(workers=2) as cluster:
        before = pids(cluster)
        running = cluster.submit(requests.held("running"))
        requests.wait_for("running")
        assert running.cancel()
        wait_until(lambda: len(before & pids(cluster)) == 1)
        wait_until(lambda: [w["state"] for w in cluster.status()["workers"]] == ["idle"] * 2)
        assert list(cluster.map(map(requests.quick, "0123"))) == ["0", "1", "2", "3"]
        assert sorted(requests.begun()) == ["0", "1", "2", "3", "running"]
        totals = cluster.status()["totals"]
        assert (totals["open"], totals["clients_gone"]) == (0, 1)
        assert "its client cancelled it" in command_here("trace", "--name", cluster.name).stdout


def test_the_worker_is_killed_even_if_the_client_is_closed_next(cluster, requests):
    with closing(Client(cluster.address, timeout=NEVER_S)) as client:
        running = client.submit(requests.held("running"))
        requests.wait_for("running")
        before = pids(cluster)
        running.cancel()
    wait_until(lambda: not before & pids(cluster))


def test_cancelling_a_waiting_call_only_removes_it(cluster, requests):
    running = cluster.submit(requests.held("running"))
    requests.wait_for("running")
    before = pids(cluster)
    waiting, last = [cluster.submit(requests.quick(name)) for name in ("waiting", "last")]
    wait_for_queue(cluster, 2)
    assert waiting.cancel()
    wait_for_queue(cluster, 1)
    requests.release("running")
    assert [running.result(PATIENCE_S), last.result(PATIENCE_S)] == ["running", "last"]
    assert requests.begun() == ["running", "last"]
    assert pids(cluster) == before


@pytest.mark.parametrize("how", ["call", "stream"])
def test_a_cancelled_task_withdraws_its_call_and_kills_no_worker(cluster, requests, how):
    async def cancel_two():
        async with AsyncClient(cluster.address, timeout=NEVER_S) as client:
            running = asyncio.create_task(client.call(requests.held("running")))
            await asyncio.to_thread(requests.wait_for, "running")
            work = getattr(client, how)(requests.quick("waiting"))
            waiting = asyncio.ensure_future(anext(work) if how == "stream" else work)
            await asyncio.to_thread(wait_for_queue, cluster, 1)
            running.cancel()
            waiting.cancel()
            await asyncio.to_thread(wait_until, lambda: not cluster.status()["totals"]["open"])
            requests.release("running")
            await client.call(requests.quick("last"))

    before = pids(cluster)
    asyncio.run(cancel_two())
    assert requests.begun() == ["running", "last"]
    assert pids(cluster) == before


def test_a_callback_may_close_the_cluster(requests):
    with start(workers=1) as cluster:
        closed = []
        call = cluster.submit(requests.held("last"))
        call.add_done_callback(lambda _: closed.append(cluster.close()))
        requests.release("last")
        wait_until(lambda: closed)


def test_results_come_while_the_rest_runs(cluster, requests):
    """As a progress bar shows them."""
    results = cluster.map([requests.quick("a"), requests.held("b")], timeout=PATIENCE_S)
    assert next(results) == "a"
    requests.release("b")
    assert next(results) == "b"


def test_a_worker_that_is_busy_with_a_batch_is_not_killed_for_one_call(requests):
    with start(workers=1, batch_max=8, batch_budget="400s") as cluster:
        before = pids(cluster)
        list(cluster.map([requests.quick("quick")] * 50))
        first = cluster.submit(requests.held("first"))
        requests.wait_for("first")
        batch = [cluster.submit(one) for one in (requests.held("0"), *map(requests.quick, "123"))]
        wait_for_queue(cluster, 4)
        requests.release("first")
        requests.wait_for("0")
        wait_for_queue(cluster, 0)
        assert batch[1].cancel()
        wait_until(lambda: cluster.status()["totals"]["clients_gone"] == 1)
        requests.release("0")
        assert [call.result() for call in (first, batch[0], *batch[2:])] == ["first", "0", "2", "3"]
        assert pids(cluster) == before


def test_leaving_the_cluster_waits_for_the_results(requests):
    """Most of these calls still wait in the client, so draining the cluster would not do."""
    with start(workers=1) as cluster:
        calls = [cluster.submit(requests.held("all")) for _ in range(500)]
        requests.release("all")
    assert [call.result(0) for call in calls] == ["all"] * 500
