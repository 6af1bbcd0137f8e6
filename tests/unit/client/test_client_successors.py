"""A cluster that stops refuses newcomers: its clients wait for the next one."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from balancer.client import AsyncClient, Client
from balancer.client.call import LOSSES_MAX
from balancer.protocol.vocabulary import Reason
from tests.support.fakes.fake_balancer import (
    Answer,
    Asked,
    Later,
    answered,
    balancing,
    refused,
)
from tests.support.waiting import NEVER_S, PATIENCE_S

DRAINING = refused(Reason.DRAINING)


def drains(asked: Asked) -> Answer:
    """Refuses all but what it had taken before."""
    return Later(NEVER_S, answered("mine")) if asked.payload == "taken" else DRAINING


def by_client(address: str, once: bool) -> list[Any]:
    with Client(address, timeout=PATIENCE_S) as client:
        return [client.call("one", once=once), *client.map(["two", "three"], once=once)]


def by_async_client(address: str, once: bool) -> list[Any]:
    async def main() -> list[Any]:
        async with AsyncClient(address, timeout=PATIENCE_S) as client:
            answers = client.map(["two", "three"], once=once)
            return [await client.call("one", once=once), *[one async for one in answers]]

    return asyncio.run(main())


@pytest.mark.slow
@pytest.mark.parametrize("once", [False, True])
@pytest.mark.parametrize("ask", [by_client, by_async_client])
def test_a_refused_call_is_answered_by_the_successor(
    ask: Callable[[str, bool], list[Any]], once: bool
) -> None:
    def answer(asked: Asked) -> Answer:
        """After two refusals, it is another run of the cluster."""
        if len(up.asked) == 2:
            up.cluster_run_id = "successor"
        return DRAINING if len(up.asked) <= 2 else answered(asked.payload)

    with balancing(answer) as up:
        assert ask(up.address, once) == ["one", "two", "three"]
        assert len(up.asked) == 2 + 3


@pytest.mark.parametrize("once", [False, True])
def test_new_calls_go_to_the_next_address_while_a_draining_balancer_finishes_open_ones(
    once: bool,
) -> None:
    with (
        balancing(drains) as first,
        balancing() as second,
        Client([first.address, second.address]) as client,
        ThreadPoolExecutor(1) as pool,
    ):
        taken = pool.submit(client.call, "taken", once=True)
        first.wait_for(1)
        assert client.call("new", once=once) == "new"
        assert not taken.done()
        assert client.call("later") == "later"
        first.release()
        assert taken.result(PATIENCE_S) == "mine"
        assert [asked.payload for asked in first.asked] == ["taken", "new"]


def test_open_calls_except_once_calls_go_to_the_next_address_if_a_draining_balancer_dies() -> None:
    with balancing(drains) as first, balancing() as second:
        addresses = [first.address, second.address]
        with Client(addresses) as client, ThreadPoolExecutor(2) as pool:
            taken = pool.submit(client.call, "taken")
            taken_once = pool.submit(client.send, "taken", once=True)
            first.wait_for(2)
            assert client.call("new") == "new"
            first.stop()
            assert taken.result(PATIENCE_S) == "taken"
            assert taken_once.result(PATIENCE_S).reason == "connection_lost"


def test_the_second_refusal_is_followed_by_a_pause() -> None:
    answers = iter([DRAINING, DRAINING, answered("at last")])
    with balancing(lambda asked: next(answers)) as up, Client(up.address) as client:
        assert client.call(1) == "at last"
    assert up.asked[2].at - up.asked[1].at >= 0.05


def test_a_result_that_looks_like_a_draining_refusal_is_returned() -> None:
    body = {"status": 503, "reason": "draining"}
    with balancing(lambda asked: answered(body)) as up, Client(up.address) as client:
        assert client.call(1) == body


def test_a_once_call_is_not_sent_again_after_a_refusal_with_may_have_run() -> None:
    refusal = refused(Reason.DRAINING, may_have_run=True)
    with balancing(lambda asked: refusal) as up, Client(up.address) as client:
        assert client.send(1, once=True).may_have_run
        assert len(up.asked) == 1


@pytest.mark.slow
def test_a_call_that_a_stopping_cluster_did_not_finish_is_resent_up_to_a_limit() -> None:
    refusal = refused(Reason.DRAINING, may_have_run=True)
    with balancing(lambda asked: refusal) as up, Client(up.address) as client:
        reply = client.send(1)
        assert (reply.reason, reply.may_have_run) == ("draining", True)
        assert len(up.asked) == 1 + LOSSES_MAX
