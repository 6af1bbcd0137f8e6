"""Clients that nobody closes give everything back."""

import asyncio
import gc
import threading
from collections.abc import Callable
from typing import Any

import pytest

from balancer.client import AsyncClient, Client
from tests.support.fakes.fake_balancer import balancing
from tests.support.ports import free_address
from tests.support.processes import descriptors
from tests.support.waiting import wait_until, wait_until_async

COUNT = 8


def has_given_back(before: int) -> bool:
    gc.collect()
    return descriptors() <= before


def has_client_of(address: str) -> bool:
    """A thread may still hold one, whose warning would then fail a later test."""
    return any(type(one) is Client and address in repr(one) for one in gc.get_objects())


def use(address: str) -> Client:
    client = Client(address)
    assert client.call(1) == 1
    return client


def drop(address: str) -> None:
    use(address)


def drop_unused(address: str) -> None:
    Client([address, address])


def drop_in_a_cycle(address: str) -> None:
    cycle: list[Any] = [use(address)]
    cycle.append(cycle)


def drop_half_a_map(address: str) -> None:
    assert next(use(address).map(range(100))) == 0


def drop_after_the_loop(address: str) -> None:
    async def main() -> AsyncClient:
        client = AsyncClient(address)
        assert await client.call(1) == 1
        return client

    asyncio.run(main())


def drop_within_the_loop(address: str) -> None:
    async def main() -> None:
        before = descriptors()
        for _ in range(2):
            before_call = descriptors()
            await AsyncClient(address).call(1)
            # Without a collection. The balancer in this process closes its ends a little later.
            await wait_until_async(lambda most=before_call + 1: descriptors() <= most)
            answers = AsyncClient(address).map(range(100))
            assert await anext(answers) == 0
            await answers.aclose()  # type: ignore[attr-defined]
            del answers
        await wait_until_async(lambda: has_given_back(before))

    asyncio.run(main())


def drop_with_a_loop_that_never_ran_again(address: str) -> None:
    loop = asyncio.new_event_loop()
    loop.run_until_complete(AsyncClient(address).call(1))
    loop.close()


def drop_in_another_thread(address: str) -> None:
    async def main() -> None:
        clients = [AsyncClient(address)]
        assert await clients[0].call(1) == 1
        await asyncio.to_thread(clients.clear)

    asyncio.run(main())
    others = [use(address)]
    thread = threading.Thread(target=others.clear)
    thread.start()
    thread.join()


WAYS = [
    drop,
    drop_unused,
    drop_in_a_cycle,
    drop_half_a_map,
    drop_after_the_loop,
    drop_within_the_loop,
    drop_with_a_loop_that_never_ran_again,
    drop_in_another_thread,
]


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:unclosed <:ResourceWarning")
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("way", WAYS)
def test_a_dropped_client_gives_its_descriptors_back(way: Callable[[str], None]) -> None:
    with balancing() as up:
        way(up.address)
        gc.collect()
        before = descriptors()
        for _ in range(COUNT):
            way(up.address)
        wait_until(lambda: has_given_back(before) and not has_client_of(up.address))


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_warning_tells_of_a_client_that_was_not_closed(kind: type) -> None:
    with pytest.warns(ResourceWarning, match=rf"^unclosed <{kind.__name__} tcp://.*, open>"):
        kind(free_address())


def test_a_closed_client_warns_of_nothing(recwarn: pytest.WarningsRecorder) -> None:
    Client(free_address()).close()
    asyncio.run(AsyncClient(free_address()).close())
    with pytest.raises(ValueError, match="connect"):
        Client("nonsense")
    gc.collect()
    assert [str(warning.message) for warning in recwarn] == []
