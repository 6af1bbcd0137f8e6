"""What the handshake concludes from the bytes of a peer."""

from io import BytesIO

import pytest

from balancer.protocol.wire import lane_messages
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp import curve_handshake, kill_order
from balancer.protocol.wire.zmtp.worker_handshake import CURRENT, Capabilities, examine
from balancer.protocol.wire.zmtp.zmtp_frames import GREETING, encode_command, encode_ready

OLD = Capabilities(sends_ready=False, answers_heartbeats=False)
SUPERVISED = CURRENT._replace(takes_kill_orders=True, runs_this_package=True)
WITH_LANES = GREETING + encode_ready(b"ROUTER", lane_messages.IDENTITY)
CLUSTER = GREETING + encode_command(
    b"READY", b"\x0bSocket-Type\0\0\0\x06ROUTER\x12X-Failover-Cluster\0\0\0\x08balancer"
)


def examined(data, has_key, on_sent=lambda _: None):
    """Run the handshake with a peer that sends these bytes and is then silent."""
    peer, steps = BytesIO(data), examine(has_key)
    step = next(steps)
    try:
        for _ in range(100):
            on_sent(step.to_send)
            read = peer.read(step.read_bytes)
            step = steps.send(read) if len(read) == step.read_bytes else steps.throw(TimeoutError())
    except StopIteration as end:
        return end.value
    pytest.fail("the handshake does not end")


@pytest.mark.parametrize(
    ("data", "has_key", "capabilities"),
    [
        (GREETING + encode_ready(b"REP"), False, CURRENT),
        (GREETING + encode_ready(b"ROUTER"), False, CURRENT),
        (WITH_LANES, False, CURRENT._replace(has_lanes=True)),
        (GREETING[:10] + b"\x01\x04", False, OLD),
        (b"\x01\x00", False, OLD),
        (kill_order.supervisor_greeting(), True, SUPERVISED),
    ],
    ids=["current", "ROUTER", "lanes", "version 2", "version 1", "supervised"],
)
def test_the_capabilities_of_a_worker_are_found(data, has_key, capabilities):
    assert examined(data, has_key) == capabilities


@pytest.mark.parametrize("revision", [0, kill_order.REVISION + 4])
def test_a_supervisor_of_another_revision_is_refused_with_the_fix(revision):
    greeting = bytearray(kill_order.supervisor_greeting())
    greeting[kill_order.FLAGS_AT] = revision
    with pytest.raises(WireError, match="install the cluster's version there"):
        examined(bytes(greeting), has_key=True)


@pytest.mark.parametrize("socket_type", [b"REP", b"ROUTER"])
@pytest.mark.parametrize(
    ("padding", "gets_ping"),
    [(bytes(8), False), (bytes(7) + b"\x01", True), (b"\x05" + bytes(7), True)],
    ids=["go-zeromq and zmq.rs", "JeroMQ and NetMQ", "little-endian NetMQ with an identity"],
)
def test_version_3_0_gets_a_ping_only_if_it_fills_the_padding(padding, gets_ping, socket_type):
    greeting, sent = b"\xff" + padding + b"\x7f\x03\x00" + GREETING[12:], bytearray()
    found = examined(greeting + encode_ready(socket_type) + b"\x04\x05\x04PONG", False, sent.extend)
    assert (b"PING" in sent) == gets_ping
    assert found == Capabilities(sends_ready=True, answers_heartbeats=gets_ping)


def test_version_3_1_has_heartbeats_even_if_its_padding_is_zero():
    assert examined(b"\xff" + bytes(8) + GREETING[9:] + encode_ready(b"REP"), False) == CURRENT


@pytest.mark.parametrize(
    ("data", "has_key", "cause"),
    [
        (CLUSTER, False, "it is a cluster"),
        (b"", False, "it does not answer the handshake"),
        (b"HTTP/1.1 400", False, "it speaks HTTP"),
        (GREETING + encode_ready(b"PUB"), False, "its socket type is PUB"),
        (curve_handshake.GREETING, False, "it requires CURVE"),
        (GREETING, True, "it has no key"),
        (curve_handshake.CLUSTER_GREETING, True, "it is a cluster"),
    ],
    ids=["cluster", "silent", "HTTP", "PUB", "with a key", "without a key", "cluster with a key"],
)
def test_a_peer_that_cannot_be_a_worker_is_described(data, has_key, cause):
    with pytest.raises(WireError, match=cause):
        examined(data, has_key)


@pytest.mark.parametrize("has_key", [False, True])
def test_only_a_peer_without_a_key_is_blamed_for_its_socket_type_if_it_closes(has_key):
    next(steps := examine(has_key))
    with pytest.raises(WireError) as refused:
        steps.throw(EOFError())
    assert ("REP socket" in str(refused.value)) != has_key
