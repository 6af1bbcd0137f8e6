"""Clients that use more of ZeroMQ than most do are treated as a ROUTER socket treats them."""

import socket
from contextlib import contextmanager

import pytest
import zmq
from msgpack import packb, unpackb

from balancer.server.clients.client_heartbeats import ClientHeartbeats
from balancer.wire.zmtp.zmtp_client import encode_message
from balancer.wire.zmtp.zmtp_frames import encode_command
from balancer.wire.zmtp.zmtp_handshake import Peer
from tests.support.clients import plain_client
from tests.support.cluster import LaunchedCluster
from tests.support.fakes.zmtp_dealer import GREETING, READY
from tests.support.waiting import PATIENCE_S


@pytest.fixture(scope="module")
def cluster():
    with LaunchedCluster("workers.demo:echo", "-w", "1") as cluster:
        yield cluster


def exchange(cluster, frames):
    with plain_client(cluster.address, zmq.DEALER) as client:
        client.socket.send_multipart(frames)
        *envelope, reply = client.socket.recv_multipart()
    return envelope, unpackb(reply)


@contextmanager
def raw_client(cluster, data):
    port = int(cluster.address.rpartition(":")[2])
    with socket.create_connection(("127.0.0.1", port), timeout=PATIENCE_S) as client:
        client.sendall(GREETING + data)
        yield client


def receives(client, wanted):
    """Return False if the connection ends first."""
    data = b""
    while wanted not in data and (chunk := client.recv(4096)):
        data += chunk
    return wanted in data


def is_served(client):
    client.sendall(encode_message([b"", packb("served")]))
    return receives(client, b"served")


def ping(ttl_s):
    return encode_command(b"PING", round(ttl_s * 10).to_bytes(2, "big"))


@pytest.mark.parametrize("size", [1, 200_000])
@pytest.mark.parametrize("header", [[], [packb({"priority": 0})]])
@pytest.mark.parametrize("envelope", [[b"", b"a", b""], [b"a", b"", b"b", b""]])
def test_envelopes_within_envelopes_come_back(cluster, envelope, header, size):
    returned, reply = exchange(cluster, [*envelope, *header, packb("x" * size)])
    assert (returned, reply["body"]) == (envelope, "x" * size)


def test_frames_before_a_header_are_ignored(cluster):
    _, reply = exchange(cluster, [b"", b"service", packb({"id": "a"}), packb(7)])
    assert (reply["id"], reply["body"]) == ("a", 7)


def test_no_part_of_a_payload_is_taken_for_a_header(cluster):
    _, reply = exchange(cluster, [b"", packb({}), packb({"width": 3}), packb(7)])
    assert "send a payload, or a header and a payload" in reply["error"]


@pytest.mark.parametrize("size", [1, 200_000])
@pytest.mark.parametrize(("proxies", "nested"), [(8, 1), (11, 1), (200, 1), (1, 6), (3, 9)])
def test_the_400_for_a_too_long_envelope_comes_back_with_that_envelope(
    cluster, proxies, nested, size
):
    envelope = [*(b"proxy %d" % number for number in range(proxies)), b""] * nested
    returned, reply = exchange(cluster, [*envelope, packb("x" * size)])
    assert (returned, reply["status"]) == (envelope, 400)
    assert "an envelope may have at most 7" in reply["error"]


def test_a_client_need_not_name_its_socket_type(cluster):
    with raw_client(cluster, encode_command(b"READY", b"")) as client:
        assert is_served(client)


@pytest.mark.short_limit
def test_only_a_client_that_outlasts_its_time_to_live_in_silence_is_disconnected(cluster):
    short = READY + ping(2)
    with (
        raw_client(cluster, READY + ping(0)) as unlimited,
        raw_client(cluster, READY + ping(600)) as patient,
        raw_client(cluster, short + encode_message([b"", packb("soon")])) as hasty,
        raw_client(cluster, short) as talking,
    ):
        assert receives(hasty, b"soon")
        assert receives(talking, b"PONG")
        assert is_served(talking)
        with raw_client(cluster, short) as silent:
            assert not receives(silent, b"anything more")
        assert all(map(is_served, [unlimited, patient, talking, hasty]))


def test_data_that_the_balancer_has_not_read_yet_keeps_a_client_connected():
    peer, checks = Peer(100, 10), []
    peer.is_quiet_since_ping = True
    ours, client = socket.socketpair()
    with ours, client:
        ours.setblocking(False)
        ClientHeartbeats(lambda _, check: checks.append(check)).expect(ours, peer, 0)
        client.sendall(b"in time")
        checks.pop()()
        client.sendall(b", and more")
        assert ours.recv(100) == b"in time, and more"


def test_a_client_that_leaves_when_it_learns_our_socket_type_is_logged(cluster):
    with raw_client(cluster, b"") as client:
        assert receives(client, b"ROUTER")
    cluster.wait_for_log("perhaps because its socket type is not REQ or DEALER")
