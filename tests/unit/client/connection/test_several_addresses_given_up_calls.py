"""A client with several addresses, whose caller gives up a call or waits for a cluster."""

import asyncio

import pytest

from balancer.client import AsyncClient, Client
from balancer.client.command_line.waiting_message import waiting_text
from tests.support.fakes.fake_balancer import balancing, held
from tests.support.ports import free_address, free_port
from tests.support.waiting import NEVER_S, wait_until


def test_a_cancel_goes_to_the_cluster_that_has_the_call():
    with (
        balancing(held) as second,
        Client([free_address(), second.address], timeout=NEVER_S) as client,
    ):
        call = client.submit("unwanted")
        second.wait_for(1)
        call.cancel()
        assert wait_until(lambda: second.cancelled) == ["unwanted"]


@pytest.mark.slow
def test_a_call_that_was_given_up_is_not_sent_when_a_cluster_appears():
    async def calls():
        async with AsyncClient(
            [free_address(), f"tcp://127.0.0.1:{port}"], timeout=NEVER_S
        ) as client:
            given_up = asyncio.create_task(client.call("given up"))
            await asyncio.sleep(0)
            given_up.cancel()
            await asyncio.wait([given_up])
            with balancing(port=port) as second:
                await client.call("wanted")
                return [one.payload for one in second.asked]

    port = free_port()
    assert asyncio.run(calls()) == ["wanted"]


@pytest.mark.slow
def test_the_command_says_that_no_cluster_answers_only_until_one_address_does():
    port = free_port()
    addresses = [free_address(), f"tcp://127.0.0.1:{port}"]
    with Client(addresses, timeout=NEVER_S) as client:
        assert "No cluster" in waiting_text(client, addresses)
        with balancing(port=port):
            client.call(1)
            assert "No cluster" not in (waiting_text(client, addresses) or "")
