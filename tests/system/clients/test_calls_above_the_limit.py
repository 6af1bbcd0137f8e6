"""Above ``client_limit``, an awaited call waits, and a blocking one is refused with a warning."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer import AsyncClient, Cluster
from tests.support.handlers import embedded_jobs as jobs
from tests.support.waiting import NEVER_S
from tests.system.clients.held_requests import Requests

ADVICE = "use submit() or map()"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(jobs.note_and_wait, workers=1, client_limit=1, **jobs.LONG_LIMITS) as cluster:
        yield cluster


@pytest.mark.parametrize("timeout", [None, NEVER_S])
def test_gathered_calls_wait(cluster, tmp_path, caplog, timeout):
    requests, names = Requests(tmp_path), list("abc")

    async def main():
        async with AsyncClient(cluster.address) as client:
            calls = [client.call(requests.quick(name), timeout=timeout) for name in names]
            return await asyncio.gather(*calls)

    assert asyncio.run(main()) == names
    assert ADVICE not in caplog.text


def test_calls_of_threads_warn_once(cluster, tmp_path, caplog):
    requests = Requests(tmp_path)
    with ThreadPoolExecutor() as threads:
        threads.submit(cluster.call, requests.held("held"))
        requests.wait_for("held")
        statuses = [cluster.send(requests.quick(name)).status for name in "ab"]
        requests.release("held")
    assert statuses == [429, 429]
    assert caplog.text.count(ADVICE) == 1
