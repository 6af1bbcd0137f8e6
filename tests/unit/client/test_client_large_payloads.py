"""Payloads that the balancer would refuse: the client does, before it sends them."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from balancer.client import AsyncClient, Client
from balancer.errors import TooLarge
from tests.support.fakes.fake_balancer import (
    HARD_LIMIT_BYTES,
    balancing,
    held,
)
from tests.support.waiting import PATIENCE_S

MAX_BODY = 200_000
MESSAGE = r"payload of 200005 bytes is above the limit max_body of 200000 bytes"


def by_client(address: str, *payloads: bytes) -> list[Any]:
    with Client(address) as client:
        return list(client.map(payloads, return_exceptions=True))


def by_async_client(address: str, *payloads: bytes) -> list[Any]:
    async def main() -> list[Any]:
        async with AsyncClient(address) as client:
            return [one async for one in client.map(payloads, return_exceptions=True)]

    return asyncio.run(main())


@pytest.mark.parametrize("ask", [by_client, by_async_client])
def test_only_what_is_above_the_limit_is_refused(ask: Callable[..., list[Any]]) -> None:
    with balancing(max_body=MAX_BODY) as up:
        small, large = bytes(100), bytes(MAX_BODY - 5)
        answers = ask(up.address, small, bytes(MAX_BODY), large, small)
        assert sorted(len(asked.payload) for asked in up.asked) == [100, 100, len(large)]
    assert answers[0::2] + answers[3:] == [small, large, small]
    assert isinstance(answers[1], TooLarge)
    assert not answers[1].may_have_run


def test_a_payload_beyond_the_hard_limit_leaves_the_calls_of_others_alone() -> None:
    with (
        balancing(held, max_body=MAX_BODY) as up,
        Client(up.address) as client,
        ThreadPoolExecutor(2) as pool,
    ):
        calls = [pool.submit(client.send, "mail", once=once) for once in (False, True)]
        up.wait_for(2)
        with pytest.raises(TooLarge, match="max_body of 200000 bytes"):
            client.call(bytes(HARD_LIMIT_BYTES + 1))
        with pytest.raises(TooLarge, match=MESSAGE):
            client.call(bytes(MAX_BODY), once=True)
        up.release()
        assert [call.result(PATIENCE_S).body for call in calls] == ["mail", "mail"]
        assert len(up.asked) == 2


def test_the_limit_is_asked_for_once_and_only_for_large_payloads() -> None:
    with balancing(max_body=MAX_BODY) as up, Client(up.address, timeout=60) as client:
        client.call(bytes(60_000))
        assert up.hellos == 0
        for _ in range(3):
            client.call(bytes(100_000))
        assert up.hellos == 1


def test_the_size_limit_follows_a_restarted_balancer() -> None:
    with balancing(max_body=MAX_BODY) as first, Client(first.address) as client:
        with pytest.raises(TooLarge):
            client.call(bytes(MAX_BODY))
        first.stop()
        with balancing(port=first.port, max_body=MAX_BODY * 2):
            client.call("small")  # the client learns of the old connection's end a moment later
            assert len(client.call(bytes(MAX_BODY))) == MAX_BODY


def test_a_balancer_that_tells_no_limit_is_sent_everything() -> None:
    with balancing() as up, Client(up.address) as client:
        assert len(client.call(bytes(1_000_000))) == 1_000_000


@pytest.mark.parametrize("ask", [by_client, by_async_client])
def test_an_item_that_msgpack_cannot_carry_has_its_error_in_its_place(ask) -> None:
    with balancing() as up:
        payloads = [object() if number % 10 == 3 else number for number in range(100)]
        answers = ask(up.address, *payloads)
        assert len(up.asked) == 90
    assert [isinstance(answer, TypeError) for answer in answers] == [
        n % 10 == 3 for n in range(100)
    ]
    assert [answer for answer in answers if isinstance(answer, int)] == [
        number for number in payloads if isinstance(number, int)
    ]
