"""A cluster that stops refuses newcomers: its clients wait for the next one."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from time import monotonic
from typing import Any

import pytest

from balancer.client import AsyncClient, Client
from balancer.client.reconnect_policy import LOSSES_MAX
from balancer.core.events import Reason
from balancer.errors import Unavailable
from tests.client.fake_balancer import (
    PATIENCE_S,
    Answer,
    Asked,
    FakeBalancer,
    Later,
    answered,
    balancing,
    refused,
)

SLACK_S = 0.3
DRAINING = refused(Reason.DRAINING)


def drains(asked: Asked) -> Answer:
    """Refuses all but what it had taken before."""
    return Later(0.5, answered("mine")) if asked.payload == "taken" else DRAINING


def by_client(address: str, once: bool) -> list[Any]:
    with Client(address, timeout=PATIENCE_S) as client:
        return [client.call("one", once=once), *client.map(["two", "three"], once=once)]


def by_async_client(address: str, once: bool) -> list[Any]:
    async def main() -> list[Any]:
        async with AsyncClient(address, timeout=PATIENCE_S) as client:
            answers = client.map(["two", "three"], once=once)
            return [await client.call("one", once=once), *[one async for one in answers]]

    return asyncio.run(main())


@pytest.mark.parametrize("once", [False, True])
@pytest.mark.parametrize("ask", [by_client, by_async_client])
def test_a_refused_call_is_answered_by_the_successor(
    ask: Callable[[str, bool], list[Any]], once: bool
) -> None:
    first = FakeBalancer(drains)
    with ThreadPoolExecutor(1) as pool:
        answers = pool.submit(ask, first.address, once)
        first.wait_for(3)
        first.stop()
        with balancing(port=first.port) as second:
            assert answers.result(PATIENCE_S) == ["one", "two", "three"]
            assert len(second.asked) == 3


@pytest.mark.parametrize("once", [False, True])
def test_the_next_address_is_asked_at_once_and_what_was_taken_is_waited_for(once: bool) -> None:
    with (
        balancing(drains) as first,
        balancing() as second,
        Client([first.address, second.address]) as client,
        ThreadPoolExecutor(1) as pool,
    ):
        taken = pool.submit(client.call, "taken", once=True)
        first.wait_for(1)
        began_at = monotonic()
        assert client.call("new", once=once) == "new"
        assert monotonic() - began_at < SLACK_S
        assert not taken.done()
        assert client.call("later") == "later"
        assert taken.result(PATIENCE_S) == "mine"
        assert [asked.payload for asked in first.asked] == ["taken", "new"]


def test_what_a_draining_balancer_had_taken_is_asked_of_the_next_if_it_dies() -> None:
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


@pytest.mark.parametrize("is_gone", [False, True])
def test_no_successor_is_told_as_draining_when_the_time_is_over(is_gone, monkeypatch) -> None:
    if not is_gone:  # a try that is in flight at the deadline rightly ends as "deadline"
        for bound in ("MIN", "MAX"):
            monkeypatch.setattr(f"balancer.client.reconnect_policy.DRAINING_PAUSE_{bound}_S", 10.0)
    with balancing(drains) as up, Client(up.address) as client, ThreadPoolExecutor(1) as pool:
        began_at = monotonic()
        call = pool.submit(client.call, 1, timeout=0.6)
        up.wait_for(1)
        if is_gone:
            up.stop()
        with pytest.raises(Unavailable) as caught:
            call.result(PATIENCE_S)
        assert 0.6 <= monotonic() - began_at < 0.6 + SLACK_S
        assert caught.value.reason == "draining"
        # What was on its way when the balancer ended may have run.
        assert is_gone or not caught.value.may_have_run


def test_the_pauses_between_the_tries_grow() -> None:
    answers = iter([DRAINING] * 6 + [answered("at last")])
    with balancing(lambda asked: next(answers)) as up, Client(up.address) as client:
        assert client.call(1) == "at last"
    pauses_s = [later.at - earlier.at for earlier, later in pairwise(up.asked[1:])]
    for pause_s, shortest_s in zip(pauses_s, [0.05, 0.1, 0.2, 0.4, 0.5], strict=True):
        assert pause_s > 0.9 * shortest_s
    assert pauses_s[-1] > 2 * min(pauses_s)


def test_an_answer_that_speaks_of_draining_is_an_answer() -> None:
    body = {"status": 503, "reason": "draining"}
    with balancing(lambda asked: answered(body)) as up, Client(up.address) as client:
        assert client.call(1) == body


def test_a_refusal_of_what_may_have_run_is_final_for_once() -> None:
    refusal = refused(Reason.DRAINING, may_have_run=True)
    with balancing(lambda asked: refusal) as up, Client(up.address) as client:
        assert client.send(1, once=True).may_have_run
        assert len(up.asked) == 1


def test_what_a_stopping_cluster_did_not_finish_is_sent_to_the_next_a_few_times() -> None:
    refusal = refused(Reason.DRAINING, may_have_run=True)
    with balancing(lambda asked: refusal) as up, Client(up.address) as client:
        reply = client.send(1)
        assert (reply.reason, reply.may_have_run) == ("draining", True)
        assert len(up.asked) == 1 + LOSSES_MAX
