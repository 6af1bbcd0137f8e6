"""Calls by the name of a function, with both clients."""

import asyncio
import inspect

import pytest

from balancer import AsyncClient, Client, Cluster
from balancer.errors import NoRoute, Unavailable
from tests.support.handlers import embedded_jobs as jobs
from tests.support.handlers import tasks
from tests.support.ports import free_address
from tests.support.waiting import NEVER_S


@pytest.mark.slow
def test_each_task_is_called_by_its_name() -> None:
    async def ask(address: str) -> list[object]:
        async with AsyncClient(address) as client:
            assert inspect.iscoroutinefunction(client.call)
            assert await client.submit.half(8) == 4
            assert [one async for one in client.map.half([6])] == [3]
            return [await client.call.half(8), await client.call(8, route="half")]

    with Cluster([tasks.half, tasks.Methods], workers=1) as cluster:
        assert cluster.call.half(8) == 4
        assert cluster.call.echo({"a": 1}) == {"a": 1}
        assert cluster.call(8, route="half") == 4
        assert cluster.submit.half(8).result() == 4
        assert list(cluster.map.half([8, 6])) == [4, 3]
        assert asyncio.run(ask(cluster.address)) == [4, 4]
        with Client(cluster.address) as client:
            assert client.call.half(8) == 4
        with pytest.raises(
            NoRoute, match="route is 'halve'; the pools serve the routes half, echo, sleep"
        ):
            cluster.call.halve(8)


@pytest.mark.slow
def test_a_request_beyond_its_limits_goes_to_the_next_worker_until_none_is_left() -> None:
    with Cluster(tasks.sleep, workers=2, strikes=2) as cluster:
        reply = cluster.send(NEVER_S, route="sleep")
        assert [attempt.why for attempt in reply.tried] == ["timeout", "timeout"]
        assert reply.tried[0].ms > 250


@pytest.mark.slow
def test_a_crash_that_no_other_worker_may_repeat_is_in_the_error() -> None:
    text = r"\(crash-1 died while it had the request\b"
    with Cluster(tasks.crash, workers=1) as cluster, pytest.raises(Unavailable, match=text):
        cluster.call.crash(1)


@pytest.mark.slow
def test_tasks_run_without_limits_in_the_program_itself() -> None:
    with Cluster([tasks.half, tasks.sleep], workers=0) as cluster:
        assert cluster.call.half(8) == 4
        assert cluster.call.sleep(0.5) == "slept"


@pytest.mark.slow
def test_client_call_keeps_the_signature_name_and_docstring_of_a_method() -> None:
    with Client(free_address(), timeout=0.1) as client:
        assert [*inspect.signature(client.call).parameters][:2] == ["payload", "timeout"]
        assert client.call.__name__ == "call"
        assert client.call.__self__ is client
        with pytest.raises(Unavailable):
            client.call(1)
    assert "payload" in (Client.call.__doc__ or "")


def test_a_cluster_without_names_does_not_give_the_call_to_its_first_handler() -> None:
    with Cluster(jobs.double, workers=0) as cluster:
        assert cluster.call(3) == 6
        with pytest.raises(NoRoute, match="route is 'half'"):
            cluster.call.half(3)


@pytest.mark.parametrize("method", ["call", "submit", "stream"])
@pytest.mark.parametrize("keyword", ["key", "size"])
def test_a_call_by_name_takes_no_keywords(method, keyword) -> None:
    text = rf'{method}.half\(\) takes no .*function\("half"'
    with Client(free_address(), timeout=0.1) as client, pytest.raises(TypeError, match=text):
        getattr(client, method).half(8, **{keyword: "a"})


def test_the_only_task_also_gets_requests_without_a_name() -> None:
    with Cluster(tasks.half, workers=0) as cluster:
        assert (cluster.call(8), cluster.call.half(6)) == (4, 3)
        with pytest.raises(NoRoute):
            cluster.call.halve(8)
