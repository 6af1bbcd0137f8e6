"""How far the ``map`` of each client reads its input, and when an error of the input comes."""

import asyncio

import pytest

from balancer.client import AsyncClient, Client
from balancer.errors import HandlerError
from tests.support.fakes.fake_balancer import balancing, failed, held, silence
from tests.support.waiting import PATIENCE_S, wait_until


def blocking(address, payloads, results, **options):
    with Client(address) as client:
        results.extend(client.map(payloads, **options))


def awaiting(address, payloads, results, **options):
    async def main():
        async with AsyncClient(address) as client:
            async for result in client.map(payloads, **options):
                results.append(result)

    asyncio.run(main())


def awaiting_the_input(address, payloads, results, **options):
    async def produce():
        for payload in payloads:
            yield payload

    awaiting(address, produce(), results, **options)


def failing_after(count, error):
    yield from range(count)
    raise error


every_map = pytest.mark.parametrize("run", [blocking, awaiting, awaiting_the_input])


@every_map
def test_the_whole_window_is_sent_before_the_first_answer(run, pool):
    results = []
    with balancing(held) as up:
        up.limits["items"] = True
        running = pool.submit(run, up.address, range(90), results, window=90)
        up.wait_for(90)
        up.release()
        running.result(PATIENCE_S)
    assert results == [*range(90)]


@every_map
@pytest.mark.parametrize("count", [0, 70])
@pytest.mark.parametrize("options", [{}, {"ordered": False}, {"return_exceptions": True}])
def test_an_error_of_the_input_comes_after_the_earlier_results(run, count, options):
    results = []
    with balancing() as up, pytest.raises(ValueError, match="bad row"):
        run(up.address, failing_after(count, ValueError("bad row")), results, **options)
    assert results == [(n, n) if "ordered" in options else n for n in range(count)]


@every_map
@pytest.mark.parametrize("ordered", [True, False])
def test_a_payload_that_cannot_be_packed_ends_the_input(run, ordered):
    results = []
    with balancing() as up, pytest.raises(TypeError, match="cannot be packed"):
        run(up.address, [0, 1, 2, object(), 4], results, ordered=ordered)
    assert len(results) == len(up.asked) == 3


@every_map
def test_an_earlier_failure_comes_in_place_of_the_error_of_the_input(run):
    with balancing(lambda asked: failed("no")) as up, pytest.raises(HandlerError):
        run(up.address, failing_after(2, OSError()), [])


@pytest.mark.parametrize("run", [blocking, awaiting])
def test_ctrl_c_in_the_input_waits_for_no_result(run):
    with balancing(silence) as up, pytest.raises(KeyboardInterrupt):
        run(up.address, failing_after(3, KeyboardInterrupt()), [])


@pytest.mark.parametrize("is_async", [False, True])
def test_ctrl_c_in_the_input_of_an_async_map_withdraws_its_items(is_async):
    payloads = failing_after(2, KeyboardInterrupt())

    async def async_payloads():
        for payload in payloads:
            yield payload

    async def main():
        async with AsyncClient(up.address) as client:
            await client.call("quick")
            await anext(client.map(async_payloads() if is_async else payloads))

    with balancing(held) as up:
        with pytest.raises(KeyboardInterrupt):
            asyncio.run(main())
        wait_until(lambda: up.withdrawn == [0, 1])
