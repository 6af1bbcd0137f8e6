"""Above ``client_limit``, ``call`` is refused with one warning, whose advice works."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer import AsyncClient, Cluster, Overloaded
from tests.support.handlers import embedded_jobs as jobs
from tests.system.clients.held_requests import Requests

ADVICE = "use submit() or map()"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(jobs.note_and_wait, workers=1, client_limit=1, **jobs.LONG_LIMITS) as cluster:
        yield cluster


def test_gathered_calls_warn_once_and_submitted_calls_wait(cluster, tmp_path, caplog):
    requests, names = Requests(tmp_path), list("abc")

    async def main():
        async with AsyncClient(cluster.address) as client:
            submitted = [client.submit(requests.quick(name)) for name in names]
            assert await asyncio.gather(*submitted) == names
            assert ADVICE not in caplog.text
            held = client.submit(requests.held("held"))
            await asyncio.to_thread(requests.wait_for, "held")
            calls = [client.call(requests.quick(name)) for name in names]
            errors = await asyncio.gather(*calls, return_exceptions=True)
            requests.release("held")
            await held
            return errors

    errors = asyncio.run(main())
    assert [type(error) for error in errors] == [Overloaded] * 3
    assert "raise client_limit" in str(errors[0])
    assert caplog.text.count(ADVICE) == 1


def test_calls_of_threads_warn_too(cluster, tmp_path, caplog):
    requests = Requests(tmp_path)
    with ThreadPoolExecutor() as threads:
        threads.submit(cluster.call, requests.held("held"))
        requests.wait_for("held")
        statuses = [cluster.send(requests.quick(name)).status for name in "ab"]
        requests.release("held")
    assert statuses == [429, 429]
    assert caplog.text.count(ADVICE) == 1
