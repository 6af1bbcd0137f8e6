"""Connections are cut between libzmq's own clients and a real cluster, which finds them again."""

import time
from contextlib import contextmanager
from uuid import uuid4

import msgpack
import pytest
import zmq

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, totals, wait_until_all
from tests.support.proxy import Proxy
from tests.support.waiting import PATIENCE_S, wait_until


@pytest.fixture(scope="module")
def started():
    with LaunchedCluster(WORK, "-w", "1", *LONG_TIMEOUTS) as cluster:
        yield cluster


@pytest.fixture
def cluster(started):
    wait_until_all(started, "idle")
    return started


@contextmanager
def client_of(address, kind, identity):
    with zmq.Context() as context, context.socket(kind) as client:
        client.linger = 0
        client.rcvtimeo = int(PATIENCE_S * 1000)
        if identity:
            client.routing_id = identity
        client.connect(address)
        yield client


def cut_and_reconnect(proxy, client):
    address = f"inproc://{uuid4()}"  # libzmq frees that of the last monitor some time later
    with client.get_monitor_socket(zmq.EVENT_HANDSHAKE_SUCCEEDED, address) as monitor:
        proxy.reset()
        assert monitor.poll(PATIENCE_S * 1000)
        client.disable_monitor()


@pytest.mark.parametrize("kind", [zmq.REQ, zmq.DEALER])
def test_a_client_with_an_identity_gets_its_answer_through_the_next_connection(cluster, gate, kind):
    gone = totals(cluster)["clients_gone"]
    with Proxy(cluster.address) as proxy, client_of(proxy.address, kind, b"me") as client:
        delimiter = [] if kind == zmq.REQ else [b""]
        for _ in range(2):
            gate.close()
            client.send_multipart([*delimiter, msgpack.packb({"until": gate.path})])
            cluster.wait_for_holder()
            cut_and_reconnect(proxy, client)
            gate.open()
            reply = msgpack.unpackb(client.recv_multipart()[-1])
            assert (reply["status"], reply["attempts"]) == (200, 1)
    assert totals(cluster)["clients_gone"] == gone


@pytest.mark.short_limit  # for the end of the handshake
def test_a_stop_waits_until_a_req_socket_that_has_reconnected_has_its_answer(gate):
    with (
        LaunchedCluster(WORK, "-w", "1", *LONG_TIMEOUTS) as cluster,
        Proxy(cluster.address) as proxy,
        client_of(proxy.address, zmq.REQ, b"me") as client,
    ):
        client.send(msgpack.packb({"until": gate.path}))
        cluster.wait_for_holder()
        cluster.launcher.terminate()
        cluster.wait_for_log("draining")
        cut_and_reconnect(proxy, client)
        time.sleep(0.5)  # the client's READY may still be in the proxy
        gate.open()
        assert msgpack.unpackb(client.recv())["status"] == 200


def test_the_request_of_a_client_without_identity_is_dropped(cluster, gate):
    gone = totals(cluster)["clients_gone"]
    with Proxy(cluster.address) as proxy, client_of(proxy.address, zmq.DEALER, b"") as client:
        client.send_multipart([b"first", b"", msgpack.packb({"until": gate.path})])
        cluster.wait_for_holder()
        cut_and_reconnect(proxy, client)
        wait_until(lambda: totals(cluster)["clients_gone"] == gone + 1)
        gate.open()
        client.send_multipart([b"second", b"", msgpack.packb({})])
        assert client.recv_multipart()[0] == b"second"


def test_the_answer_to_a_client_that_does_not_return_is_counted_as_undelivered(cluster, gate):
    """An answer is kept until the deadline of its request."""
    request = [b"", msgpack.packb({"timeout_ms": 500}), msgpack.packb({"until": gate.path})]

    def leaves_before_the_deadline():
        with client_of(cluster.address, zmq.DEALER, b"left for good") as client:
            client.send_multipart(request)
            wait_until(lambda: totals(cluster)["open"] or client.poll(0))
        return totals(cluster)["open"]

    undelivered = totals(cluster)["replies_undelivered"]
    wait_until(leaves_before_the_deadline)
    gate.open()
    wait_until(lambda: totals(cluster)["replies_undelivered"] > undelivered)
