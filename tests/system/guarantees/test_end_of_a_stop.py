"""A call that a stopping balancer never reads is refused like any other, and has not run."""

import asyncio
from contextlib import contextmanager

import msgpack
import pytest
import zmq

from balancer import AsyncClient
from balancer.client.call import hello_frames
from balancer.client.connection.addresses import Target
from balancer.client.connection.asyncio_connection import LoopConnection
from balancer.web.gateway.connection_pool import GatewayRequest
from tests.support.clients import Record, plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.proxy import Proxy
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until_async

WORK = ("tests.support.handlers.jobs:work", "-w", "1", *LONG_TIMEOUTS)


def stop(cluster):
    cluster.launcher.terminate()
    assert cluster.launcher.wait(PATIENCE_S) == 0


class LossyProxy(Proxy):
    """While ``is_losing`` is set, a request with the key ``record`` never reaches the server."""

    is_losing, lost = False, b""

    async def _copy_from_client(self, client, server):
        loop = asyncio.get_running_loop()
        while data := await loop.sock_recv(client, 65536):
            if self.is_losing and b"record" in data:
                self.lost += data
            else:
                await loop.sock_sendall(server, data)


@contextmanager
def behind_proxy():
    with LaunchedCluster(*WORK) as cluster, LossyProxy(cluster.address) as proxy:
        yield cluster, proxy


async def stop_while_on_its_way(cluster, proxy):
    await wait_until_async(lambda: proxy.lost)
    stop(cluster)
    proxy.is_losing = False


def test_a_once_call_that_was_on_its_way_runs_once_in_the_next_cluster(tmp_path):
    record = Record(tmp_path / "runs")

    async def main(cluster, proxy):
        async with AsyncClient(proxy.address, timeout=NEVER_S) as client:
            await client.call({})
            proxy.is_losing = True
            call = asyncio.create_task(client.send({"record": record.path}, once=True))
            await stop_while_on_its_way(cluster, proxy)
            with LaunchedCluster(*WORK, bind=cluster.address):
                return await call

    with behind_proxy() as (cluster, proxy):
        assert asyncio.run(main(cluster, proxy)).status == 200
    assert len(record.runs()) == 1


def test_a_once_call_of_an_earlier_connection_may_still_have_run(tmp_path, gate):
    record = Record(tmp_path / "runs")

    async def main(cluster, proxy):
        async with AsyncClient(proxy.address, timeout=NEVER_S) as client:
            job = {"record": record.path, "until": gate.path}
            call = asyncio.create_task(client.send(job, once=True))
            await wait_until_async(record.runs)
            proxy.is_losing = True
            proxy.reset()
            gate.open()
            await stop_while_on_its_way(cluster, proxy)
            with LaunchedCluster(*WORK, bind=cluster.address):
                return await call

    with behind_proxy() as (cluster, proxy):
        reply = asyncio.run(main(cluster, proxy))
    assert (reply.status, reply.may_have_run, len(record.runs())) == (503, True, 1)


def test_the_gateway_knows_that_an_exclusive_request_has_not_run():
    def request(payload):
        return GatewayRequest(msgpack.packb(payload), NEVER_S, exclusive=True)

    async def main(cluster, proxy):
        connection = LoopConnection(Target(proxy.address))
        await connection.submit(request({})).owner
        proxy.is_losing = True
        call = connection.submit(request({"record": ""}))
        await stop_while_on_its_way(cluster, proxy)
        await call.owner
        connection.close()
        return call.reply()

    with behind_proxy() as (cluster, proxy):
        reply = asyncio.run(main(cluster, proxy))
    assert (reply.reason, reply.may_have_run) == ("draining", False)


@pytest.mark.parametrize(
    ("hello", "gets_goodbye"),
    [
        (hello_frames(), True),
        ([b"id", b"", msgpack.packb({"hello": True}), b"\xc0"], False),
        ([b"the hop of a proxy", *hello_frames()], False),
    ],
    ids=["asked", "not asked", "behind a proxy"],
)
def test_only_a_direct_client_that_has_asked_gets_a_goodbye(hello, gets_goodbye):
    with LaunchedCluster(*WORK) as cluster, plain_client(cluster.address, zmq.DEALER) as client:
        client.socket.send_multipart(hello)
        client.socket.recv_multipart()
        with client.socket.get_monitor_socket(zmq.EVENT_DISCONNECTED) as monitor:
            stop(cluster)
            assert monitor.poll(PATIENCE_S * 1000)
            client.socket.disable_monitor()
        assert bool(client.socket.poll(0)) == gets_goodbye
