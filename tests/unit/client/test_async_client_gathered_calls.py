"""Gathered calls wait in the client if the cluster has no room, but a lone call does not."""

import asyncio

import pytest

from balancer.client import AsyncClient
from balancer.errors import Overloaded
from balancer.protocol.vocabulary import Reason
from tests.support.fakes.fake_balancer import Answer, Asked, balancing, echo, held, refused
from tests.support.waiting import NEVER_S
from tests.unit.client.async_steps import has_come, run


@pytest.mark.parametrize(
    ("reason", "timeout"),
    [(Reason.CLIENT_LIMIT, None), (Reason.CLIENT_LIMIT, NEVER_S), (Reason.QUEUE_FULL, None)],
)
def test_refused_calls_are_sent_again(reason: Reason, timeout: float | None) -> None:
    to_refuse = {0, 70, 99}

    def answer(asked: Asked) -> Answer:
        if asked.payload in to_refuse:
            to_refuse.remove(asked.payload)
            return refused(reason, retry_after_s=0.01)
        return echo(asked)

    async def main() -> None:
        async with AsyncClient(up.address) as client:
            calls = [client.call(number, timeout=timeout) for number in range(100)]
            assert await asyncio.gather(*calls) == list(range(100))

    with balancing(answer) as up:
        run(main())
    assert len(up.asked) == 103


def test_a_lone_call_learns_at_once_that_the_queue_is_full() -> None:
    async def main() -> None:
        async with AsyncClient(up.address) as client:
            with pytest.raises(Overloaded):
                await client.call(1)

    with balancing(lambda _: refused(Reason.QUEUE_FULL)) as up:
        run(main())
    assert len(up.asked) == 1


def test_calls_with_a_timeout_are_not_held_back_while_the_cluster_takes_them() -> None:
    async def main() -> None:
        async with AsyncClient(up.address, timeout=NEVER_S) as client:
            calls = asyncio.gather(*map(client.call, range(200)))
            await has_come(up, 200)
            up.release()
            assert await calls == list(range(200))

    with balancing(held) as up:
        run(main())
