"""The limits for TLS handshakes, in this process and with clients that stay silent."""

import asyncio
import socket
from contextlib import ExitStack, asynccontextmanager
from unittest.mock import Mock, call

from balancer.web import tls_acceptor
from balancer.web.tls_acceptor import NO_TLS, TOO_MANY, TOO_SLOW, TlsAcceptor
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until_async


@asynccontextmanager
async def silent_clients(hosts, log):
    """Yield a connection for each host. The acceptor takes them in this order."""
    with ExitStack() as stack:
        pairs = [tuple(map(stack.enter_context, socket.socketpair())) for _ in hosts]
        for pair in pairs:
            for end in pair:
                end.setblocking(False)
        others = asyncio.all_tasks()
        acceptor = TlsAcceptor(Mock(), asyncio.Protocol, log, descriptors_max=3)

        async def add_all():
            for (accepted, _), host in zip(pairs, hosts, strict=True):
                await acceptor.add(accepted, host)

        running = asyncio.create_task(add_all())
        try:
            yield [client for _, client in pairs]
        finally:
            tasks = {running, *asyncio.all_tasks()} - others
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)


async def is_disconnected(client):
    async with asyncio.timeout(PATIENCE_S):
        return await asyncio.get_running_loop().sock_recv(client, 1) == b""


def test_a_silent_client_is_disconnected_and_logged(monkeypatch):
    async def check():
        async with silent_clients(["slow"], log) as [client]:
            assert await is_disconnected(client)

    monkeypatch.setattr(tls_acceptor, "HANDSHAKE_TIMEOUT_S", 0)
    log = Mock()
    asyncio.run(check())
    assert log.mock_calls == [call.refused("slow", TOO_SLOW)]


def test_the_oldest_handshake_of_the_busiest_host_makes_room_once_it_is_old_enough(monkeypatch):
    async def check():
        async with silent_clients(["calm", "busy", "busy", "new"], log) as clients:
            await wait_until_async(lambda: wait.called, what="a wait for room")
            assert log.mock_calls == []
            monkeypatch.setattr(tls_acceptor, "AGE_BEFORE_EVICTION_S", 0)
            assert await is_disconnected(clients[1])
            clients[3].send(b"GET")
            await wait_until_async(lambda: call.refused("new", NO_TLS) in log.mock_calls)

    monkeypatch.setattr(tls_acceptor, "HANDSHAKE_TIMEOUT_S", NEVER_S)
    monkeypatch.setattr(tls_acceptor, "AGE_BEFORE_EVICTION_S", NEVER_S)
    monkeypatch.setattr(asyncio, "wait", wait := Mock(wraps=asyncio.wait))
    log = Mock()
    asyncio.run(check())
    # On a slow machine, the acceptor may end the same handshake again before it has gone.
    assert {one.args for one in log.mock_calls} == {("busy", TOO_MANY), ("new", NO_TLS)}
