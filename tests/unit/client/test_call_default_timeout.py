"""A call without a timeout takes the cluster's deadline, if that is longer than 30 s."""

import asyncio
from contextlib import closing, contextmanager
from math import ceil
from time import monotonic

import pytest

from balancer.client import AsyncClient, Client
from balancer.client.call import DEFAULT_TIMEOUT_S, PackedRequest
from balancer.client.connection.addresses import Target
from balancer.client.connection.call_queue import HELLO_INTERVAL_S
from balancer.client.connection.connection import Connection
from balancer.client.connection.several_addresses import connect
from tests.support.fakes.fake_balancer import balancing, echo, silence
from tests.support.waiting import PATIENCE_S, wait_until


@contextmanager
def with_deadline(deadline_ms, answer=echo):
    with balancing(answer) as up:
        up.limits["deadline_ms"] = deadline_ms
        yield up


def send_default(connection, now):
    call = connection.submit(
        PackedRequest.pack(1, timeout_s=DEFAULT_TIMEOUT_S, once=False), None, now
    )
    wait_until(lambda: connection.advance(now) or call.is_sent)
    return call


def timeouts_named(up):
    """Return each request's timeout in whole minutes, rounded up. None leaves it to the cluster."""
    timeouts_s = [asked.header.timeout_s for asked in up.asked]
    return [timeout_s and ceil(timeout_s / 60) for timeout_s in timeouts_s]


@pytest.mark.parametrize(
    ("deadline_ms", "timeout_s"),
    [(90_000, 90), (30_500, 30.5), (5000, 30), (None, 30), (-1, 30), ("90000", 30), (1 << 63, 1e9)],
)
def test_the_call_ends_after_the_longer_of_both_times(deadline_ms, timeout_s):
    now = monotonic()
    with with_deadline(deadline_ms, silence) as up, closing(Connection(up.address, now)) as link:
        call = send_default(link, now)
        up.wait_for(1)
        named_s = pytest.approx(30, abs=0.002) if timeout_s == 30 else None
        assert up.asked[0].header.timeout_s == named_s
        link.advance(now + timeout_s - 0.01)
        assert not link.ended
        assert link.next_deadline() == call.ends_at
        link.advance(call.ends_at)
        assert f"No answer within {timeout_s:g} s" in call.reply().error
        assert call.reply().error.endswith("(--try-timeout) above your longest job.")


def test_a_call_that_passes_its_own_timeout_is_told_to_raise_that_too():
    now = monotonic()
    with balancing(silence) as up, closing(Connection(up.address, now)) as link:
        call = link.submit(PackedRequest.pack(1, timeout_s=30, once=False), None, now)
        wait_until(lambda: link.advance(now) or call.is_sent)
        link.advance(call.ends_at)
        assert "longest job, and give the call a longer timeout" in call.reply().error


def test_every_kind_of_call_uses_the_deadline_of_the_cluster_by_default():
    with with_deadline(7_200_000) as up, Client(up.address) as client:
        assert client.call(1) == 1
        assert client.call(2, once=True) == 2
        assert client.submit(3).result() == 3
        assert list(client.map([4])) == [4]
        assert list(client.map([5], once=True)) == [5]
    assert timeouts_named(up) == [None] * 5


def test_an_async_client_uses_the_deadline_of_the_cluster_by_default():
    async def main(address):
        async with AsyncClient(address) as client:
            assert await client.call(1) == 1
            assert await client.submit(2) == 2
            assert [answer async for answer in client.map([3])] == [3]

    with with_deadline(7_200_000) as up:
        asyncio.run(main(up.address))
    assert timeouts_named(up) == [None] * 3


def test_an_explicit_timeout_is_kept_even_if_it_equals_the_default():
    with with_deadline(7_200_000) as up:
        with Client(up.address, timeout=30) as client:
            client.call(1)
        assert up.hellos == 0
        with Client(up.address) as client:
            client.call(2)
            client.call(3, timeout=30.0)
    assert timeouts_named(up) == [1, None, 1]


def test_an_open_connection_learns_of_a_new_deadline():
    now = monotonic()
    with with_deadline(40_000) as up, closing(Connection(up.address, now)) as link:
        assert [send_default(link, now).timeout_s for _ in range(3)] == [40] * 3
        up.wait_for(3)
        assert up.hellos == 1
        up.limits["deadline_ms"] = 80_000
        now += HELLO_INTERVAL_S
        wait_until(lambda: send_default(link, now).timeout_s == 80)
        assert up.hellos == 2


def test_a_call_that_is_sent_again_keeps_its_end():
    now = monotonic()
    with (
        with_deadline(7_200_000, silence) as first,
        with_deadline(7_200_000, silence) as second,
        closing(connect(Target([first.address, second.address]), now)) as link,
    ):
        call = send_default(link, now)
        first.stop()
        wait_until(lambda: link.advance(monotonic() + 3600) or second.asked)
        assert (call.losses, call.deadline) == (1, pytest.approx(now + 7200))
        assert timeouts_named(second) == [None]


def test_a_call_with_a_timeout_does_not_overtake_one_that_waits_for_the_deadline():
    with balancing(echo) as up, Client(up.address) as client:
        calls = [client.submit("first"), client.submit("second", timeout=PATIENCE_S)]
        assert [call.result() for call in calls] == ["first", "second"]
        assert [asked.payload for asked in up.asked] == ["first", "second"]
