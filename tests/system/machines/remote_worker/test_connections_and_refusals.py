"""Peers without the key are refused, logged and limited, and the balancer keeps its link."""

import socket
from contextlib import ExitStack, suppress

import pytest
import zmq

from balancer.launcher.remote.connections import HANDSHAKES_MAX
from balancer.protocol.net.keys.curve import new_secret, protect_client, public_key
from balancer.protocol.wire.zmtp.curve_handshake import GREETING
from tests.support.machines.remote_worker import SECRET, linked
from tests.support.waiting import PATIENCE_S


@pytest.fixture(scope="module")
def worker(tmp_path_factory):
    with linked(tmp_path_factory.mktemp("refusals")) as (worker, cluster):
        pid = cluster.client.call.pid(0)
        yield worker
        assert cluster.client.call.pid(0) == pid
        assert "is lost" not in cluster.log()
        assert "Traceback" not in worker.log()


@pytest.fixture
def peer():
    with zmq.Context() as context, context.socket(zmq.REQ) as peer:
        peer.linger, peer.rcvtimeo = 0, int(PATIENCE_S * 1000)
        yield peer


def raw(worker):
    return socket.create_connection(("127.0.0.1", worker.port), timeout=PATIENCE_S)


def test_a_peer_with_the_plain_mechanism_is_named_in_the_log(worker, peer):
    peer.plain_username = peer.plain_password = b"a"
    peer.connect(worker.address)
    worker.wait_for_log("it uses PLAIN")


def test_the_public_key_alone_is_not_enough(worker, peer):
    protect_client(peer, new_secret())
    peer.curve_serverkey = public_key(SECRET)
    peer.connect(worker.address)
    worker.wait_for_log("a wrong or an old key")


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"GET / HTTP/1.1\r\n", "does not speak ZeroMQ with CURVE"),
        pytest.param(
            GREETING, "did not complete its handshake within 5 s", marks=pytest.mark.real_limits
        ),
        (GREETING + b"\x04\xc8\x05HELLO" + bytes(5000), "more than 4096 bytes"),
    ],
    ids=["HTTP", "silence", "too long"],
)
def test_other_peers_are_disconnected_and_logged_once(worker, data, cause):
    with raw(worker) as first, raw(worker) as second:
        for one in (first, second):
            one.sendall(data)
        for one in (first, second):
            with suppress(ConnectionResetError):
                while one.recv(4096):
                    pass
    assert worker.log().count(cause) == 1


def test_open_handshakes_keep_no_peer_with_the_key_out(worker, peer):
    with ExitStack() as stack:
        for _ in range(3 * HANDSHAKES_MAX):
            stack.enter_context(raw(worker))
        worker.wait_for_log("too many handshakes")
        protect_client(peer, SECRET)
        peer.connect(worker.address)
        peer.send_multipart([b"\x81\xa5route\xa4echo", b"\x07"])
        assert peer.recv() == b"\x07"
