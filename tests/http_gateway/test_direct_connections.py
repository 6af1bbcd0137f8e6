"""The gateway's plain connections to the balancer, without the clients that would stand in."""

import asyncio
import os
from pathlib import Path

import pytest

from balancer.client.calls import Call, Request
from balancer.http_gateway.direct_connections import DirectConnections
from balancer.wire.reply import decode_reply
from tests.support.cluster import Cluster
from tests.support.ports import free_address


@pytest.mark.parametrize("kind", ["tcp", "ipc", "abstract"])
def test_requests_on_every_kind_of_address(kind: str, tmp_path: Path) -> None:
    ipc, abstract = f"ipc://{tmp_path}/clients", f"ipc://@gateway-{os.getpid()}"
    address = {"tcp": free_address(), "ipc": ipc, "abstract": abstract}[kind]

    async def ask(connections: DirectConnections, value: int) -> object:
        request = Request.pack(value, timeout_s=10.0, once=False)
        frames = Call(b"1", request, 10.0, None).frames(0.0)
        return decode_reply(await connections.exchange(frames)).body

    async def ask_all() -> list[object]:
        connections = DirectConnections(address)
        at_once = await asyncio.gather(*(ask(connections, number) for number in range(100)))
        one_by_one = [await ask(connections, number) for number in range(100, 110)]
        connections.close()
        return [*at_once, *one_by_one]

    with Cluster("tests.http_gateway.handlers:echo_later", "-w", "2", bind=address):
        assert asyncio.run(ask_all()) == [*range(110)]
