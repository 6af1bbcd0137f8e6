"""The proxy does to a connection what it is told, and nothing else."""

import select
import socket
import time

import pytest

from tests.support.proxy import Proxy
from tests.support.waiting import PATIENCE_S

HELLO = b"hello, are you there?"


@pytest.fixture
def link():
    """A proxy, and both ends of a connection through it."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        Proxy(f"tcp://127.0.0.1:{listener.getsockname()[1]}") as proxy,
        socket.create_connection(("127.0.0.1", int(proxy.address.split(":")[2]))) as client,
    ):
        listener.settimeout(PATIENCE_S)
        with listener.accept()[0] as server:
            for end in (client, server):
                end.settimeout(PATIENCE_S)
            yield proxy, client, server


def receive(end):
    with end.makefile("rb") as file:
        return file.read(len(HELLO))


@pytest.mark.parametrize(
    ("setting", "value", "seconds_min"),
    [("latency_s", 0.05, 0.1), ("is_slicing", True, 0.004), ("bytes_per_s", 200, 0.1)],
)
def test_bytes_arrive_whole_but_not_sooner_than_is_set(link, setting, value, seconds_min):
    proxy, client, server = link
    setattr(proxy, setting, value)
    began_at = time.monotonic()
    for source, target in ((client, server), (server, client), (client, server)):
        source.sendall(HELLO)
        assert receive(target) == HELLO
    assert time.monotonic() - began_at >= seconds_min


def test_a_frozen_proxy_holds_bytes_back_until_it_thaws(link):
    proxy, client, server = link
    proxy.freeze()
    client.sendall(HELLO)
    assert not select.select([server], [], [], 0.05)[0]
    proxy.thaw()
    assert receive(server) == HELLO


def test_the_end_of_a_connection_is_passed_on(link):
    _, client, server = link
    client.close()
    assert server.recv(1) == b""


def test_a_reset_reaches_both_ends(link):
    proxy, *ends = link
    proxy.reset()
    for end in ends:
        with pytest.raises(ConnectionResetError):
            end.recv(1)


def test_an_unnoticed_reset_reaches_the_server_late(link):
    proxy, client, server = link
    began_at = time.monotonic()
    proxy.reset(unnoticed_s=0.3)
    for end in (client, server):
        with pytest.raises(ConnectionResetError):
            end.recv(1)
    assert time.monotonic() - began_at >= 0.3
