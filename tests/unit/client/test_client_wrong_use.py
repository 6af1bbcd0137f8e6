"""Errors name what is wrong in a program that uses a client."""

import asyncio
from collections.abc import Iterator
from contextlib import nullcontext

import pytest

from balancer import AsyncClient, Client, Cluster, Executor
from tests.support.fakes.fake_balancer import balancing


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with balancing() as up:
        yield up.address


@pytest.mark.parametrize("name", ["call", "submit", "send", "map", "stream"])
@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_misspelt_option_of_a_call_is_named(address: str, kind: type, name: str) -> None:
    async def use_wrongly() -> None:
        client = kind(address)
        try:
            answer = getattr(client, name)([1], timout=5)
            if asyncio.iscoroutine(answer):
                await answer
        finally:
            closing = client.close()
            if asyncio.iscoroutine(closing):
                await closing

    with pytest.raises(TypeError, match=r"^unknown option 'timout'; .* are: timeout, once, id,"):
        asyncio.run(use_wrongly())


@pytest.mark.parametrize("name", ["call", "submit", "map"])
def test_a_call_with_a_function_as_for_a_pool_of_processes_says_so(address: str, name: str) -> None:
    with Client(address) as client, pytest.raises(TypeError, match="and no function"):
        getattr(client, name)(abs, [1])


@pytest.mark.parametrize("name", ["map", "stream"])
def test_results_that_are_read_after_the_end_of_the_client_say_so(address: str, name: str) -> None:
    unread = pytest.raises(RuntimeError, match="never read") if name == "map" else nullcontext()
    with unread, Client(address) as client:
        results = getattr(client, name)([1])
    with pytest.raises(RuntimeError, match=r"read the results of map\(\) and stream\(\) before"):
        next(results)


def test_reading_async_results_after_the_client_is_closed_raises_with_the_fix(address: str) -> None:
    async def read_too_late() -> None:
        client = AsyncClient(address)
        results = client.map([1])
        with pytest.raises(RuntimeError, match="never read"):
            await client.close()
        await anext(results)

    with pytest.raises(RuntimeError, match=r"read the results of map\(\) and stream\(\) before"):
        asyncio.run(read_too_late())


def test_the_wrong_kind_of_with_names_the_right_one(address):
    async def confuse():
        async with AsyncClient(address) as client:
            with pytest.raises(TypeError, match="write 'async with AsyncClient"), client:
                pass
        with Client(address) as client, pytest.raises(TypeError, match="write 'with Client"):
            async with client:
                pass

    asyncio.run(confuse())


class Calculator:
    def double(self, number):
        return 2 * number

    def add(self, first, second):
        return first + second


def test_a_handler_method_used_on_the_cluster_object_gets_a_hint(capsys):
    with Cluster(Calculator, workers=0) as cluster:
        assert "Calculator.add serves no route: to serve a method" in capsys.readouterr().err
        with pytest.raises(AttributeError, match=r'write cluster\.function\("double"'):
            cluster.double(1)


def test_an_executor_names_its_arguments():
    with pytest.raises(TypeError, match="'workers'; it takes the arguments of"):
        Executor(workers=1)


def test_a_task_name_used_directly_on_the_client_gets_a_hint(address):
    with (
        Client(address) as client,
        pytest.raises(AttributeError, match=r'client\.function\("predict"'),
    ):
        client.predict(1)
