"""The frames before a request come back with its reply, or are ignored."""

import pytest
import zmq
from msgpack import packb, unpackb

from tests.support.clients import plain_client
from tests.support.cluster import LaunchedCluster


@pytest.fixture(scope="module")
def cluster():
    with LaunchedCluster("workers.demo:echo", "-w", "1") as cluster:
        yield cluster


def exchange(cluster, frames):
    with plain_client(cluster.address, zmq.DEALER) as client:
        client.socket.send_multipart(frames)
        *envelope, reply = client.socket.recv_multipart()
    return envelope, unpackb(reply)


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
