"""Peers without the key are refused, logged and limited."""

import socket
from contextlib import ExitStack, suppress

import pytest
import zmq

from balancer.protocol.net.keys.curve import new_secret
from balancer.protocol.wire.zmtp.curve_handshake import GREETING, OPENING_BYTES
from balancer.router.curve_gateway.gateway import HANDSHAKES_MAX
from tests.support.fixtures.keyed_cluster import keyed_cluster
from tests.support.handlers.curve_gateway_jobs import is_served, receive, send
from tests.support.machines.key_files import write_keys
from tests.support.proxy import Proxy
from tests.support.waiting import PATIENCE_S, wait_until


def raw(cluster, host="127.0.0.1"):
    port = int(cluster.address.split(":")[2])
    return socket.create_connection(
        ("127.0.0.1", port), timeout=PATIENCE_S, source_address=(host, 0)
    )


def read_to_end(connection):
    with suppress(ConnectionResetError):
        while connection.recv(4096):
            pass


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"secret": None}, "it has no key"),
        ({"secret": None, "plain_username": b"a", "plain_password": b"b"}, "it uses PLAIN"),
        ({"secret": new_secret()}, "it has a wrong or an old key"),
        ({"kind": zmq.PUSH}, "its handshake is invalid"),
    ],
)
def test_each_kind_of_client_is_logged_once(cluster, connect, options, cause):
    before = cluster.look()["totals"]["requests"]
    for _ in range(3):
        with suppress(zmq.Again):  # it has been refused already
            send(connect(cluster, sndtimeo=0, **options), "never run")
    cluster.wait_for_log(f"a client at 127.0.0.1 was refused: {cause}")
    assert is_served(connect(cluster))
    assert cluster.look()["totals"]["requests"] == before + 1
    assert cluster.log().count(cause) == 1


def test_the_public_key_alone_is_not_enough(own_cluster, connect):
    connect(own_cluster, new_secret(), curve_serverkey=zmq.curve_public(own_cluster.secret))
    assert "wrong or an old key" in own_cluster.wait_for_log("was refused")


@pytest.mark.real_limits
@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"GET / HTTP/1.1\r\n", "does not speak ZeroMQ with CURVE"),
        (GREETING, "did not complete its handshake within 30 s"),
        (GREETING + b"\x04\xc8\x05HELLO" + bytes(5000), "more than 4096 bytes"),
    ],
    ids=["HTTP", "silence", "too long"],
)
def test_other_peers_are_disconnected(cluster, data, cause):
    with raw(cluster) as peer:
        peer.sendall(data)
        read_to_end(peer)
    assert "was refused" in cluster.wait_for_log(cause)


def test_open_handshakes_keep_no_client_out(cluster, connect):
    with ExitStack() as stack:
        stack.enter_context(raw(cluster, "127.0.0.2"))  # the oldest, but alone on its host
        for _ in range(HANDSHAKES_MAX + 50):
            stack.enter_context(raw(cluster))
        assert is_served(connect(cluster))
    assert "at 127.0.0.1" in cluster.wait_for_log("too many handshakes")


@pytest.mark.real_limits
def test_a_slow_handshake_makes_room_if_clients_have_the_other_connections(connect, tmp_path):
    limited = ("sh", "-c", 'ulimit -n 256; exec "$@"', "sh")  # room for 64 connections
    with keyed_cluster(tmp_path, prefix=limited) as cluster, ExitStack() as stack:
        assert all(is_served(connect(cluster)) for _ in range(40))
        for _ in range(24):
            stack.enter_context(raw(cluster))
        assert is_served(connect(cluster))
        cluster.wait_for_log("was ended to make room for another client")


def test_an_unfinished_handshake_does_not_hold_up_a_stop(own_cluster, connect):
    with Proxy(own_cluster.address) as proxy:
        proxy.hold_back_after(OPENING_BYTES)
        connect(proxy, own_cluster.secret)
        wait_until(lambda: proxy.is_holding_back)
        own_cluster.launcher.terminate()
        assert own_cluster.launcher.wait(PATIENCE_S) == 0


def test_keys_change_while_the_cluster_runs(connect, tmp_path):
    new = new_secret()
    with keyed_cluster(tmp_path, workers=2) as cluster:
        idle, busy = connect(cluster), connect(cluster)
        send(busy, {"after": str(tmp_path / "go")})
        cluster.wait_for_holder()
        write_keys(tmp_path / "cluster.key", cluster.secret, new)
        renewed = connect(cluster, new)
        assert all(map(is_served, [idle, renewed, connect(cluster)]))
        write_keys(tmp_path / "cluster.key", new)
        connect(cluster)
        cluster.wait_for_log("a wrong or an old key")
        (tmp_path / "go").touch()
        assert receive(busy)["status"] == 200
        assert is_served(renewed)
