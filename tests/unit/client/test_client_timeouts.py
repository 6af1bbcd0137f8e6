"""Timeouts of any size: a huge one is no limit, and harms no other call of the client."""

import asyncio
import math
from typing import Any

import pytest

from balancer.client import AsyncClient, Client
from tests.support.fakes.fake_balancer import balancing
from tests.support.waiting import PATIENCE_S

HUGE = [1e17, 1e308, 10**400, math.inf]


@pytest.mark.parametrize("name", ["timeout", "try_timeout"])
@pytest.mark.parametrize("value", HUGE, ids=lambda value: f"{str(value)[:5]}")
def test_a_huge_timeout_is_forever(name: str, value: float) -> None:
    options: dict[str, Any] = {name: value}
    with balancing() as up, Client(up.address) as client:
        assert client.call(1, **options) == 1
        assert list(client.map([2], once=True, **options)) == [2]
        assert client.submit(3, **options).result() == 3
        assert client.call(4) == 4
    assert len(up.asked) == 4


@pytest.mark.parametrize("name", ["timeout", "try_timeout"])
@pytest.mark.parametrize("value", HUGE, ids=lambda value: f"{str(value)[:5]}")
def test_an_async_client_accepts_a_huge_timeout(name: str, value: float) -> None:
    options: dict[str, Any] = {name: value}

    async def main(address: str) -> None:
        async with asyncio.timeout(PATIENCE_S), AsyncClient(address) as client:
            assert await client.call(1, **options) == 1
            assert [answer async for answer in client.map([2], once=True, **options)] == [2]
            assert await client.submit(3, **options) == 3
            assert await client.call(4) == 4

    with balancing() as up:
        asyncio.run(main(up.address))


def test_the_default_timeout_of_a_client_may_be_infinite() -> None:
    with balancing() as up, Client(up.address, timeout=math.inf) as client:
        assert client.call(1) == 1
