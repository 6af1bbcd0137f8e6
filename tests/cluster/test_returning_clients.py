"""Connections are cut between libzmq's own clients and a real cluster, which finds them again."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import msgpack
import pytest
import zmq

from tests.chaos.proxy import Proxy
from tests.support.clients import plain_client
from tests.support.cluster import Cluster
from tests.support.waiting import wait_until

SLEEP_S = 0.7
"""Longer than libzmq takes to connect again, which is 0.1."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster("workers.demo:slow", "-w", "1") as cluster:
        cluster.wait_for_workers(1)
        yield cluster


@contextmanager
def relay(address: str) -> Iterator[tuple[str, Callable[[], object]]]:
    """The address of a proxy to the cluster, and what cuts all connections through it."""
    host, _, port = address.removeprefix("tcp://").partition(":")
    loop, proxy = asyncio.new_event_loop(), Proxy((host, int(port)))
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield (
            asyncio.run_coroutine_threadsafe(proxy.open(), loop).result(5),
            lambda: loop.call_soon_threadsafe(proxy.reset),
        )
    finally:
        asyncio.run_coroutine_threadsafe(proxy.close(), loop).result(5)
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


@contextmanager
def client_of(address: str, kind: int, identity: bytes) -> Iterator[zmq.Socket[bytes]]:
    with zmq.Context() as context, context.socket(kind) as client:
        client.linger = 0
        client.rcvtimeo = 10_000
        if identity:
            client.routing_id = identity
        client.connect(address)
        yield client


@pytest.mark.parametrize("kind", [zmq.REQ, zmq.DEALER])
def test_a_client_with_an_identity_gets_its_answer_through_the_next_connection(
    cluster: Cluster, kind: int
) -> None:
    gone = cluster.look()["totals"]["clients_gone"]
    with (
        relay(cluster.address) as (address, cut),
        client_of(address, kind, b"me") as client,
    ):
        delimiter = [] if kind == zmq.REQ else [b""]
        for _ in range(2):
            client.send_multipart([*delimiter, msgpack.packb(SLEEP_S)])
            cluster.wait_for_holder()
            cut()
            reply = msgpack.unpackb(client.recv_multipart()[-1])
            assert (reply["status"], reply["attempts"]) == (200, 1)
            assert reply["body"]["slept_s"] == SLEEP_S
    assert cluster.look()["totals"]["clients_gone"] == gone


def test_the_request_of_a_client_without_identity_is_dropped_as_ever(cluster: Cluster) -> None:
    gone = cluster.look()["totals"]["clients_gone"]
    with (
        relay(cluster.address) as (address, cut),
        client_of(address, zmq.DEALER, b"") as client,
    ):
        client.send_multipart([b"", msgpack.packb(SLEEP_S)])
        cluster.wait_for_holder()
        cut()
        wait_until(lambda: cluster.look()["totals"]["clients_gone"] == gone + 1)
        client.send_multipart([b"", msgpack.packb(0.01)])
        assert msgpack.unpackb(client.recv_multipart()[-1])["body"]["slept_s"] == 0.01


def test_the_answer_to_a_client_that_does_not_return_is_counted_as_undelivered(
    cluster: Cluster,
) -> None:
    undelivered = cluster.look()["totals"]["replies_undelivered"]
    with client_of(cluster.address, zmq.DEALER, b"left for good") as client:
        header = msgpack.packb({"timeout_ms": 1000})
        client.send_multipart([b"", header, msgpack.packb(0.2)])
        cluster.wait_for_holder()
    wait_until(lambda: cluster.look()["totals"]["replies_undelivered"] == undelivered + 1)
    with plain_client(cluster.address) as other:
        assert other.ask(0)["status"] == 200
