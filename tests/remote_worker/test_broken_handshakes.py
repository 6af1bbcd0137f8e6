"""Connections that end before their handshake does, in this process."""

import errno
import socket
from concurrent.futures import ThreadPoolExecutor
from selectors import DefaultSelector
from unittest.mock import Mock

import pytest

from balancer.remote_worker import handshake
from balancer.remote_worker.connections import Connections
from balancer.wire.curve_handshake import GREETING, INVALID, OPENING_BYTES
from balancer.wire.encoding import WireError
from balancer.wire.zmtp_heads import encode_command
from tests.support.waiting import PATIENCE_S

OPENING = (GREETING + b"\x04\xc8\x05HELLO").ljust(OPENING_BYTES, b"\0")


def test_a_peer_that_left_before_it_was_accepted_is_closed_and_not_logged():
    peer = Mock(**{"getpeername.side_effect": OSError(errno.ENOTCONN, "not connected")})
    listener = Mock(**{"accept.side_effect": [peer, None]})
    loop, lines = Mock(selector=Mock(DefaultSelector)), []
    Connections(loop, listener, list, lines.append)
    _, _, on_readable = loop.selector.register.call_args.args
    on_readable()
    peer.close.assert_called_once()
    assert lines == []


def test_a_disconnect_after_the_welcome_is_not_blamed_on_the_key(tmp_path, monkeypatch):
    def welcome_and_leave():
        with worker.accept()[0] as connection, connection.makefile("rb") as stream:
            connection.settimeout(PATIENCE_S)
            connection.sendall(GREETING)
            assert stream.read(OPENING_BYTES) == OPENING
            connection.sendall(encode_command(b"WELCOME", bytes(160)))

    monkeypatch.setattr(handshake, "TIMEOUT_S", PATIENCE_S)
    monkeypatch.chdir(tmp_path)  # the path of a Unix socket must be short
    ours, peer = socket.socketpair()
    worker = socket.create_server("worker", family=socket.AF_UNIX)
    with ours, peer, worker, ThreadPoolExecutor(1) as pool:
        worker.settimeout(PATIENCE_S)
        welcomed = pool.submit(welcome_and_leave)
        peer.sendall(OPENING)
        with pytest.raises(WireError, match=INVALID):
            handshake.Handshake(ours).complete(["worker"])
        welcomed.result()
