"""An ``AsyncClient`` has a connection for each event loop. Forks are tested in the system tier."""

import asyncio
import gc
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from balancer import AsyncClient, Unavailable
from balancer.client.connection import loop_finalizer
from balancer.client.connection.addresses import Target
from balancer.client.connection.all_connections import AllConnections
from balancer.client.connection.asyncio_connection import LoopConnection
from tests.support.fakes.fake_balancer import balancing, held, silence
from tests.support.waiting import NEVER_S, PATIENCE_S


async def sockets_after_a_call(client):
    assert await client.call(1) == 1
    return client._connection_of_loop()._connection


def test_loops_in_several_threads_each_get_their_own_answers():
    async def ask(first):
        together.wait(PATIENCE_S)
        return await asyncio.gather(*(client.call(first + n) for n in range(10)))

    together = threading.Barrier(4)
    with balancing() as up, ThreadPoolExecutor(4) as threads:
        client = AsyncClient(up.address)
        answers = threads.map(asyncio.run, map(ask, range(0, 80, 10)))
        assert [one for each in answers for one in each] == list(range(80))
        asyncio.run(client.close())


@pytest.mark.slow
@pytest.mark.parametrize("renew_s", [0, NEVER_S])
def test_a_connection_lasts_exactly_as_long_as_its_loop(monkeypatch, renew_s):
    monkeypatch.setattr(loop_finalizer, "RENEW_S", renew_s)
    with balancing() as up:
        client = AsyncClient(up.address)
        with closing(asyncio.new_event_loop()) as loop:
            sockets = loop.run_until_complete(sockets_after_a_call(client))
            gc.collect()
            assert loop.run_until_complete(sockets_after_a_call(client)) is sockets
        assert sockets.is_closed
        asyncio.run(client.close())


@pytest.mark.filterwarnings("ignore:unclosed:ResourceWarning")
def test_a_loop_that_is_dropped_unclosed_leaves_no_connection():
    with balancing() as up:
        client = AsyncClient(up.address)
        sockets = asyncio.new_event_loop().run_until_complete(sockets_after_a_call(client))
        gc.collect()
        assert sockets.is_closed
        asyncio.run(client.close())


def test_a_closed_client_leaves_no_timer_in_its_loop():
    async def main():
        async with AsyncClient(up.address) as client:
            await client.call(1)
        return [timer for timer in asyncio.get_running_loop()._scheduled if not timer.cancelled()]

    with balancing() as up:
        assert asyncio.run(main()) == []


def test_closing_ends_the_calls_of_other_loops_and_refuses_new_loops():
    with balancing(silence) as up, ThreadPoolExecutor(1) as threads:
        client = AsyncClient(up.address, timeout=NEVER_S)
        waiting = threads.submit(asyncio.run, client.call(1))
        up.wait_for(1)
        asyncio.run(client.close())
        assert isinstance(waiting.exception(PATIENCE_S), Unavailable)
        with pytest.raises(RuntimeError, match="closed"):
            asyncio.run(client.call(2))


def test_a_connection_that_is_opened_during_close_is_closed_too():
    def open_and_close_all(target):
        if connections:
            connections.close()
        return LoopConnection(target)

    async def check_open():
        connections.of_loop(asyncio.get_running_loop()).check_open()

    connections = None
    with balancing() as up:
        connections = AllConnections(open_and_close_all, Target(up.address))
        asyncio.run(check_open())
        with pytest.raises(RuntimeError, match="closed"):
            asyncio.run(check_open())


def test_a_map_stays_in_the_loop_that_read_it_first():
    async def read():
        return await anext(results)

    with balancing(held) as up, asyncio.Runner() as first:
        client = AsyncClient(up.address)
        results = client.map(["quick", "held"])
        assert first.run(read()) == "quick"
        with pytest.raises(RuntimeError, match="began in another event loop"):
            asyncio.run(read())
        first.run(client.close())
