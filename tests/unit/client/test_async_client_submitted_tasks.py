"""The calls of an ``AsyncClient`` that run in tasks, and ``map`` without an order."""

import asyncio
import gc
from collections.abc import AsyncIterator

import pytest

from balancer.client import AsyncClient
from balancer.client.window import IN_FLIGHT_MAX
from balancer.errors import HandlerError, Unavailable
from tests.support.fakes.fake_balancer import (
    Answer,
    Asked,
    Later,
    answered,
    balancing,
    echo,
    failed,
    held,
    silence,
)
from tests.support.waiting import wait_until, wait_until_async
from tests.unit.client.async_steps import has_come, numbers, run


def later(asked: Asked) -> Answer:
    return Later(0.002, answered(asked.payload))


def test_a_task_has_the_result_or_the_exception_of_its_call() -> None:
    async def main() -> None:
        async with AsyncClient(up.address) as client:
            good, bad = client.submit(1), client.submit("bad", once=True, id="mine")
            assert await good == 1
            with pytest.raises(HandlerError):
                await bad
            with pytest.raises(TypeError):
                client.submit(object())
        with pytest.raises(RuntimeError, match="closed"):
            client.submit(1)

    def answer(asked: Asked) -> Answer:
        return failed("ValueError: no") if asked.payload == "bad" else echo(asked)

    with balancing(answer) as up:
        run(main())
        assert [asked.header.id for asked in up.asked] == [None, "mine"]


def test_hundreds_are_answered_and_few_are_in_flight() -> None:
    async def main() -> None:
        async with AsyncClient(up.address) as client:
            results = asyncio.gather(*[client.submit(number) for number in range(300)])
            await has_come(up, IN_FLIGHT_MAX)
            await wait_until_async(lambda: up.release() or results.done())
            assert results.result() == list(range(300))

    with balancing(held) as up:
        run(main())
        assert up.most_open == IN_FLIGHT_MAX


def test_a_call_of_high_priority_is_the_next_that_is_sent() -> None:
    async def main() -> None:
        async with AsyncClient(up.address) as client:
            tasks = [client.submit(number) for number in range(2 * IN_FLIGHT_MAX)]
            client.submit("urgent", priority=0)
            await asyncio.sleep(0)
            for task in tasks[IN_FLIGHT_MAX : IN_FLIGHT_MAX + 10]:
                task.cancel()
            await wait_until_async(lambda: up.release() or all(task.done() for task in tasks))
            up.release()

    with balancing(held) as up:
        run(main())
        payloads = [asked.payload for asked in up.asked]
    assert payloads.index("urgent") == IN_FLIGHT_MAX
    assert payloads[IN_FLIGHT_MAX + 1 :] == [*range(IN_FLIGHT_MAX + 10, 2 * IN_FLIGHT_MAX)]


def test_cancelling_the_task_tells_the_balancer_even_if_the_client_is_closed_next() -> None:
    async def main() -> None:
        async with AsyncClient(up.address) as client:
            first, _ = client.submit(1), client.submit(2)
            await has_come(up, 2)
            first.cancel()
            with pytest.raises(asyncio.CancelledError):
                await first
            await wait_until_async(lambda: up.cancelled == [1])
            last = client.submit(3)
            await has_come(up, 3)
            last.cancel()
            unsent = client.submit(4)
            unsent.cancel()
            await client.close()

    with balancing(silence) as up:
        run(main())
        wait_until(lambda: up.cancelled == [1, 3])
        assert [asked.payload for asked in up.asked] == [1, 2, 3]


def test_the_end_of_the_block_waits_for_the_results_and_close_does_not() -> None:
    async def main() -> None:
        async with AsyncClient(up.address) as client:
            tasks = [client.submit(number) for number in range(100)]
        assert [task.result() for task in tasks] == list(range(100))
        async with AsyncClient(mute.address) as client:
            tasks = [client.submit(number) for number in range(IN_FLIGHT_MAX + 3)]
            await has_come(mute, IN_FLIGHT_MAX)
            await client.close()
            errors = await asyncio.gather(*tasks, return_exceptions=True)
        assert {type(error) for error in errors} == {Unavailable}

    with balancing(later) as up, balancing(silence) as mute:
        run(main())


def test_map_without_an_order_gives_each_payload_with_its_result() -> None:
    async def first_of(pairs: AsyncIterator[tuple[int, int]], count: int) -> list[tuple[int, int]]:
        return [await anext(pairs) for _ in range(count)]

    async def main() -> None:
        async with AsyncClient(up.address) as client:
            pairs = await first_of(client.map(numbers(500), ordered=False), 200)
            assert all(payload == result for payload, result in pairs)
            assert 0 not in dict(pairs)

    with balancing(lambda asked: later(asked) if asked.payload else None) as up:
        run(main())


@pytest.mark.parametrize("payload", ["fails", "is still open"])
def test_an_error_that_nobody_has_retrieved_is_logged(payload: str, caplog) -> None:
    async def main() -> None:
        client = AsyncClient(up.address)
        task = client.submit(payload)
        await wait_until_async(task.done if payload == "fails" else lambda: up.asked)
        await client.close()
        await wait_until_async(task.done)

    with balancing(lambda asked: failed("no") if asked.payload == "fails" else None) as up:
        run(main())
    gc.collect()
    assert "never retrieved" in caplog.text


def test_open_calls_log_nothing_if_an_exception_closes_the_client(caplog) -> None:
    async def main() -> None:
        with pytest.raises(ZeroDivisionError):
            await fail_with_an_open_call()
        await wait_until_async(lambda: all(task.done() for task in tasks))

    async def fail_with_an_open_call() -> None:
        async with AsyncClient(up.address) as client:
            tasks.append(client.submit(1))
            await wait_until_async(lambda: up.asked)
            raise ZeroDivisionError

    tasks: list[asyncio.Future[int]] = []
    with balancing(lambda asked: None) as up:
        run(main())
    tasks.clear()
    gc.collect()
    assert "never retrieved" not in caplog.text


@pytest.mark.slow
def test_other_tasks_get_their_error_if_a_cancelled_task_closes_the_client() -> None:
    async def close_when_cancelled(client: AsyncClient) -> None:
        async with client:
            await asyncio.Event().wait()

    async def main() -> None:
        client = AsyncClient(up.address)
        owner = asyncio.create_task(close_when_cancelled(client))
        calls = [asyncio.create_task(client.call(1)), client.submit(2)]
        await wait_until_async(lambda: len(up.asked) == 2)
        owner.cancel()
        for call in calls:
            with pytest.raises(Unavailable, match="closed"):
                await call

    with balancing(silence) as up:
        run(main())
