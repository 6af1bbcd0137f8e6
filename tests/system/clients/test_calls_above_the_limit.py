"""Above ``client_limit``, many awaited calls wait, and other calls are refused."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer import AsyncClient, Cluster
from tests.support.handlers import embedded_jobs as jobs
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.system.clients.held_requests import Requests

ADVICE = "use submit() or map()"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(jobs.note_and_wait, workers=1, client_limit=1, **jobs.LONG_LIMITS) as cluster:
        yield cluster


@pytest.mark.parametrize("timeout", [None, NEVER_S])
def test_gathered_calls_wait(cluster, tmp_path, timeout):
    requests, names = Requests(tmp_path), [*map(str, range(80))]

    async def main():
        async with AsyncClient(cluster.address) as client:
            calls = [client.call(requests.quick(name), timeout=timeout) for name in names]
            return await asyncio.gather(*calls)

    assert asyncio.run(main()) == names


def test_one_of_a_few_awaited_calls_is_refused(cluster, tmp_path):
    requests = Requests(tmp_path)

    async def main():
        async with AsyncClient(cluster.address) as client:
            calls = [client.send(one) for one in (requests.held("held"), requests.quick("a"))]
            held, refused = map(asyncio.create_task, calls)
            reply = await asyncio.wait_for(refused, PATIENCE_S)
            requests.release("held")
            return (await held).status, reply.status

    assert asyncio.run(main()) == (200, 429)


def test_a_call_with_a_timeout_does_not_wait_behind_gathered_ones(tmp_path):
    requests = Requests(tmp_path)

    async def main(cluster):
        async with AsyncClient(cluster.address) as client:
            held = asyncio.create_task(client.call(requests.held("held")))
            await asyncio.to_thread(requests.wait_for, "held")
            many = asyncio.gather(*[client.call(requests.quick(f"{one}")) for one in range(200)])
            await asyncio.to_thread(wait_until, lambda: cluster.status()["totals"]["by_reason"])
            reply = await asyncio.wait_for(client.send(requests.quick("a"), timeout=1), PATIENCE_S)
            requests.release("held")
            await asyncio.gather(held, many)
            return reply

    with Cluster(jobs.note_and_wait, workers=1, queue_limit=5, **jobs.LONG_LIMITS) as cluster:
        assert asyncio.run(main(cluster)).reason == "queue_full"


def test_calls_of_threads_warn_once(cluster, tmp_path, caplog):
    requests = Requests(tmp_path)
    with ThreadPoolExecutor() as threads:
        threads.submit(cluster.call, requests.held("held"))
        requests.wait_for("held")
        statuses = [cluster.send(requests.quick(name)).status for name in "ab"]
        requests.release("held")
    assert statuses == [429, 429]
    assert caplog.text.count(ADVICE) == 1
