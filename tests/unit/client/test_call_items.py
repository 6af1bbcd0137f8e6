"""The items of ``map`` and ``submit``: the balancer keeps their time, and the client does not."""

import asyncio
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from time import monotonic

import pytest

from balancer.client import AsyncClient, Client
from balancer.client.call import DefaultTimeout, PackedRequest
from balancer.client.connection import asyncio_connection
from balancer.client.connection.addresses import Target
from balancer.client.connection.connection import Connection
from balancer.client.connection.several_addresses import connect
from balancer.errors import Overloaded
from balancer.protocol.vocabulary import Reason
from tests.support.fakes.fake_balancer import Later, balancing, echo, held, refused, silence
from tests.support.ports import free_address
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

SHORT_DEFAULTS = {"timeout": DefaultTimeout(0.3), "key": None, "otel": False}


def refusing_first(reason, **details):
    """Return a balancer's way to answer: it refuses each odd payload once."""
    seen = Counter()

    def answer(asked):
        seen[asked.payload] += 1
        is_refused = asked.payload % 2 and seen[asked.payload] == 1
        return refused(reason, **details) if is_refused else echo(asked)

    return answer


def submit_all(address, count, **options):
    with Client(address) as client:
        futures = [client.submit(number, **options) for number in range(count)]
        wait(futures, PATIENCE_S)
    return [future.exception() or future.result() for future in futures]


def submit_all_async(address, count, **options):
    async def main():
        async with AsyncClient(address) as client:
            tasks = [client.submit(number, **options) for number in range(count)]
            return await asyncio.gather(*tasks, return_exceptions=True)

    return asyncio.run(main())


def test_each_map_has_a_name_and_a_submit_without_a_timeout_is_an_item():
    with balancing() as up, Client(up.address) as client, Client(up.address, timeout=9) as other:
        list(client.map([0, 1], timeout=5))
        list(other.map([2]))
        for number in (3, 4):
            client.submit(number).result()
        client.submit(5, timeout=5).result()
        other.submit(6).result()
        client.call(7)
    first, same, second, third, also_third, *others = [one.header.item_of for one in up.asked]
    assert (same, also_third, others) == (first, b"", [None] * 3)
    assert len({first, second, third, None}) == 4
    assert [one.header.timeout_s for one in up.asked[:5]] == [5, 5, 9, 30, 30]


def test_the_client_counts_only_the_time_without_a_balancer():
    request = PackedRequest(b"\x01", 10.0, item_of=b"map")
    with balancing(silence) as up, closing(Connection(up.address, 0.0)) as connection:
        call = connection.submit(request, None, 0.0)
        wait_until(lambda: up.asked, step=lambda: connection.advance(1.0))
        connection.advance(500.0)
        assert call.answer is None
        up.stop()
        wait_until(lambda: not call.is_sent, step=lambda: connection.advance(1000.0))
        connection.advance(1009.9)
        assert call.answer is None
        connection.advance(1010.1)
        assert call.reply().reason == "connection_lost"


@pytest.mark.slow
@pytest.mark.parametrize("submit", [submit_all, submit_all_async])
@pytest.mark.parametrize("reason", [Reason.QUEUE_FULL, Reason.CLIENT_LIMIT, Reason.DEADLINE])
def test_a_submitted_item_that_found_no_room_is_sent_again(submit, reason):
    def answer(asked):
        is_first = len(up.asked) == 1
        if len(up.asked) == 4:
            return refused(reason, retry_after_s=0.02)
        return held(asked) if is_first else echo(asked)

    with balancing(answer) as up, ThreadPoolExecutor(1) as pool:
        results = pool.submit(submit, up.address, 8)
        up.wait_for(9)
        up.release()
        assert results.result(PATIENCE_S) == [*range(8)]
    assert Counter(one.payload for one in up.asked) == Counter([*range(8), 3])


@pytest.mark.parametrize("submit", [submit_all, submit_all_async])
@pytest.mark.parametrize(
    ("reason", "details", "options"),
    [
        (Reason.QUEUE_TIMEOUT, {}, {}),
        (Reason.QUEUE_FULL, {"may_have_run": True}, {}),
        (Reason.QUEUE_FULL, {}, {"timeout": PATIENCE_S}),
    ],
)
def test_other_refusals_end_a_submitted_call(submit, reason, details, options):
    with balancing(refusing_first(reason, **details)) as up:
        results = submit(up.address, 8, **options)
    assert results[::2] == [0, 2, 4, 6]
    assert all(isinstance(one, Overloaded) and one.reason == reason for one in results[1::2])
    assert len(up.asked) == 8


def test_a_map_that_ends_early_withdraws_its_items():
    with balancing(held) as up, Client(up.address) as client:
        for _ in client.map([1, 2, "quick"], ordered=False):
            break
        wait_until(lambda: up.withdrawn == [1, 2])
    assert not up.cancelled


def test_an_async_map_that_ends_early_withdraws_its_items():
    async def main():
        async with AsyncClient(up.address) as client:
            results = client.map([1, 2, "quick"], ordered=False)
            await anext(results)
            await results.aclose()
            await client.call("quick")

    with balancing(held) as up:
        asyncio.run(main())
    assert (up.withdrawn, up.cancelled) == ([1, 2], [])


@pytest.mark.parametrize("has_open_call", [False, True])
def test_the_first_call_of_a_turn_is_sent_before_the_loop_is_blocked(has_open_call):
    async def main():
        async with AsyncClient(up.address) as client:
            calls = [asyncio.create_task(client.call(0)) for _ in range(has_open_call)]
            await client.call("quick")
            await asyncio.sleep(0.01)
            calls.append(asyncio.create_task(client.call(1)))
            await asyncio.sleep(0)
            up.wait_for(2 + has_open_call)  # this blocks the loop
            up.release()
            assert (await asyncio.gather(*calls))[-1] == 1

    with balancing(held) as up:
        asyncio.run(main())


def test_a_gathered_call_loses_no_time_while_the_loop_is_blocked(monkeypatch):
    blocked_s = [0.0]
    monkeypatch.setattr(asyncio_connection, "monotonic", lambda: monotonic() + blocked_s[0])
    monkeypatch.setattr(asyncio_connection, "GATHER_S", PATIENCE_S)

    async def block():
        blocked_s[0] = 2 * PATIENCE_S

    async def main():
        async with AsyncClient(up.address, timeout=PATIENCE_S) as client:
            await client.call(0)
            calls = [client.call(number) for number in range(5)]
            return await asyncio.gather(*calls, block(), return_exceptions=True)

    with balancing() as up:
        assert asyncio.run(main())[2:5] == [2, 3, 4]


@pytest.mark.slow
@pytest.mark.parametrize("submit", [submit_all, submit_all_async])
def test_without_a_balancer_all_submitted_items_end_after_one_timeout(submit, monkeypatch):
    sent = []
    monkeypatch.setattr(Client.__init__, "__kwdefaults__", SHORT_DEFAULTS)
    monkeypatch.setattr(AsyncClient.__init__, "__kwdefaults__", SHORT_DEFAULTS)
    monkeypatch.setattr(
        Connection, "add", lambda self, call, add=Connection.add: sent.append(add(self, call))
    )
    results = submit(free_address(), 200)
    assert {one.reason for one in results} == {"unreachable"}
    assert len(sent) < 200


def stopping_later(asked):
    return Later(NEVER_S, refused(Reason.DRAINING))


def item(once):
    return PackedRequest(b"\x01", 10.0, once, request_id=b"id", item_of=b"map")


@pytest.mark.parametrize("once", [False, True])
def test_an_item_that_a_stop_refuses_late_has_a_whole_timeout_for_the_next_cluster(
    once, monkeypatch
):
    with balancing(stopping_later) as old, closing(Connection(old.address, 0.0)) as connection:
        call = connection.submit(item(once), None, -8.0)  # it has waited for this cluster, too
        wait_until(lambda: old.asked, step=lambda: connection.advance(0.0))
        connection.advance(500.0)
        old.release()
        with monkeypatch.context() as patch:
            patch.setattr(connection, "reconnect", lambda now: None)  # not to the same cluster
            wait_until(lambda: call.refusal, step=lambda: connection.advance(500.0))
        old.stop()
        with balancing(echo, old.port) as new:
            wait_until(lambda: call.answer, step=lambda: connection.advance(509.0))
    assert call.reply().body == 1
    assert [one.header.timeout_s for one in new.asked] == [10]


@pytest.mark.parametrize("once", [False, True])
def test_an_item_that_a_stop_refuses_goes_to_a_cluster_that_had_no_workers_earlier(once):
    with (
        balancing(refusing_first(Reason.NO_WORKERS)) as first,
        balancing(stopping_later) as second,
        closing(connect(Target([first.address, second.address]), 0.0)) as both,
    ):
        call = both.submit(item(once), None, 0.0)
        wait_until(lambda: second.asked, step=lambda: both.advance(0.0))
        both.advance(500.0)
        second.release()
        wait_until(lambda: call.answer, step=lambda: both.advance(500.0))
    assert call.reply().body == 1
    assert [one.header.timeout_s for one in first.asked] == [10, 10]
