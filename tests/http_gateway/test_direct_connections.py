"""The gateway's plain connections to the balancer, without the clients that would stand in."""

import asyncio
import os
from pathlib import Path

import pytest

from balancer.client.calls import Call, Request
from balancer.web.gateway.direct_connections import DirectConnections
from balancer.wire.reply import decode_reply
from tests.support.cluster import Cluster
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.system


@pytest.mark.parametrize("kind", ["path", "abstract"])
def test_requests_on_an_ipc_address(kind: str, tmp_path: Path) -> None:
    address = f"ipc://{tmp_path}/clients" if kind == "path" else f"ipc://@gateway-{os.getpid()}"

    async def ask(connections: DirectConnections, value: int) -> object:
        request = Request.pack(value, timeout_s=PATIENCE_S, once=False)
        frames = Call(b"1", request, PATIENCE_S, None).frames(0.0)
        return decode_reply(await connections.exchange(frames)).body

    async def ask_all() -> list[object]:
        connections = DirectConnections(address)
        at_once = await asyncio.gather(*(ask(connections, number) for number in range(100)))
        one_by_one = [await ask(connections, number) for number in range(100, 110)]
        connections.close()
        return [*at_once, *one_by_one]

    with Cluster("workers.demo:echo", "-w", "1", bind=address):
        assert asyncio.run(ask_all()) == [*range(110)]
