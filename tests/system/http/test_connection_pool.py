"""The gateway's connections to the balancer, without HTTP."""

import asyncio
import os
import socket
from contextlib import closing

import pytest

from balancer.protocol.default_limits import Limits
from balancer.web.gateway.connection_pool import ConnectionPool, GatewayRequest
from balancer.web.inline_task import InlineTask
from tests.support.cluster import LaunchedCluster
from tests.support.fakes.fake_balancer import balancing
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until_async


async def ask(pool, value, once=False):
    async def send():
        reply.set_result(
            await pool.send(GatewayRequest.pack(value, timeout_s=PATIENCE_S, once=once))
        )

    reply, task = asyncio.get_running_loop().create_future(), InlineTask(send())
    task.step()
    try:
        return (await asyncio.shield(reply)).body
    finally:
        task.cancel()


@pytest.mark.parametrize("kind", ["path", "abstract"])
def test_small_and_large_requests_are_answered_on_an_ipc_address(kind, tmp_path):
    address = f"ipc://{tmp_path}/clients" if kind == "path" else f"ipc://@gateway-{os.getpid()}"
    large = bytes(4_000_000)

    async def ask_all():
        with closing(ConnectionPool(address, Limits(client_limit=64))) as pool:
            at_once = await asyncio.gather(*(ask(pool, number) for number in range(100)))
            return [*at_once, *[await ask(pool, value) for value in (100, large, 101)]]

    with LaunchedCluster("workers.demo:echo", "-w", "1", bind=address):
        assert asyncio.run(ask_all()) == [*range(101), large, 101]


@pytest.mark.parametrize("iterations", range(8))
def test_the_balancer_may_die_at_any_step_of_connecting(iterations):
    async def exchange():
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = listener.getsockname()[1]
            pool = ConnectionPool(f"tcp://127.0.0.1:{port}", Limits(client_limit=64))
            request = asyncio.create_task(ask(pool, "asked"))
            for _ in range(iterations):
                await asyncio.sleep(0)
        with closing(pool), balancing(port=port):
            return await request

    assert asyncio.run(exchange()) == "asked"


def test_each_of_many_requests_with_once_is_withdrawn_alone():
    async def withdraw_half(cluster):
        async def wait_for_queued(count):
            await wait_until_async(lambda: cluster.look()["queue"]["length"] == count)

        with closing(ConnectionPool(cluster.address, Limits(client_limit=64))) as pool:
            busy = asyncio.create_task(ask(pool, NEVER_S))
            await wait_until_async(lambda: cluster.look()["workers"][0]["state"] == "busy")
            tasks = [asyncio.create_task(ask(pool, 0, once=True)) for _ in range(80)]
            await wait_for_queued(80)
            for task in tasks[:40]:
                task.cancel()
            await wait_for_queued(40)
            pid = cluster.worker("slow-1")["pid"]
            busy.cancel()
            await wait_until_async(lambda: cluster.look()["totals"]["clients_gone"] == 41)
            assert (cluster.worker("slow-1")["pid"], cluster.worker("slow-1")["state"]) == (
                pid,
                "busy",
            )
        await asyncio.gather(busy, *tasks, return_exceptions=True)

    options = "-w", "1", "--try-timeout", "2m", "--deadline", "4m", "--drain-timeout", "0.1s"
    with LaunchedCluster("workers.demo:slow", *options) as cluster:
        cluster.wait_for_workers(1)
        asyncio.run(withdraw_half(cluster))


def test_the_place_of_a_withdrawn_request_is_free_at_once():
    async def withdraw_and_ask(cluster):
        with closing(ConnectionPool(cluster.address, Limits(client_limit=1))) as pool:
            for number in range(30):
                assert await ask(pool, 0) is not None
                withdrawn = asyncio.create_task(ask(pool, 0.02))
                for _ in range(1 + number % 3):
                    await asyncio.sleep(0)
                withdrawn.cancel()
                await asyncio.wait([withdrawn])
            return len(pool._open_requests)

    with LaunchedCluster("workers.demo:slow", "-w", "1", "--client-limit", "1") as cluster:
        assert asyncio.run(withdraw_and_ask(cluster)) == 1
