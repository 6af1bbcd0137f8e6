"""A request never waits on a plain connection that has ended."""

import asyncio
import socket

import pytest

from balancer.web.gateway.direct_connections import DirectConnections
from tests.support.waiting import PATIENCE_S


@pytest.mark.parametrize("iterations", range(8))
def test_the_balancer_may_die_at_any_step_of_connecting(iterations):
    async def exchange():
        with socket.create_server(("127.0.0.1", 0)) as listener:
            connections = DirectConnections(f"tcp://127.0.0.1:{listener.getsockname()[1]}")
            request = asyncio.create_task(connections.exchange([b"1", b"", b"\x01"]))
            for _ in range(iterations):
                await asyncio.sleep(0)
        await asyncio.wait_for(request, PATIENCE_S)

    with pytest.raises(ConnectionError):
        asyncio.run(exchange())
