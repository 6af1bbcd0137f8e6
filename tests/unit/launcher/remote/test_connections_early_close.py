"""Connections that end before their handshake does, in this process."""

import errno
import socket
from concurrent.futures import ThreadPoolExecutor
from selectors import DefaultSelector
from unittest.mock import Mock

import pytest

from balancer.launcher.remote import connections
from balancer.launcher.remote.connections import PeerConnections
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp.curve_handshake import GREETING, INVALID, OPENING_BYTES, WRONG_KEY
from balancer.protocol.wire.zmtp.zmtp_frames import encode_command
from tests.support.waiting import PATIENCE_S

OPENING = (GREETING + b"\x04\xc8\x05HELLO").ljust(OPENING_BYTES, b"\0")
WELCOME = encode_command(b"WELCOME", bytes(160))


def test_a_peer_that_left_before_it_was_accepted_is_closed_and_not_logged():
    peer = Mock(**{"getpeername.side_effect": OSError(errno.ENOTCONN, "not connected")})
    listener = Mock(**{"accept.side_effect": [peer, None]})
    loop, lines = Mock(selector=Mock(DefaultSelector)), []
    PeerConnections(loop, listener, list, lines.append)
    _, _, on_readable = loop.selector.register.call_args.args
    on_readable()
    peer.close.assert_called_once()
    assert lines == []


@pytest.mark.parametrize(
    ("answer", "has_ended", "error", "text"),
    [
        (WELCOME, False, WireError, INVALID),
        (b"", False, WireError, WRONG_KEY),
        (WELCOME, True, OSError, None),
        (b"", True, OSError, None),
    ],
    ids=["refused late", "refused", "ended late", "ended"],
)
def test_a_disconnect_is_blamed_on_the_peer_only_if_the_worker_still_listens(
    tmp_path, monkeypatch, answer, has_ended, error, text
):
    def answer_and_leave():
        with worker.accept()[0] as connection, connection.makefile("rb") as stream:
            connection.settimeout(PATIENCE_S)
            connection.sendall(GREETING)
            assert stream.read(OPENING_BYTES) == OPENING
            connection.sendall(answer)
            if has_ended:
                worker.close()
                return
        with worker.accept()[0] as connection:
            connection.sendall(GREETING)

    monkeypatch.setattr(connections, "TIMEOUT_S", PATIENCE_S)
    monkeypatch.chdir(tmp_path)  # the path of a Unix socket must be short
    ours, peer = socket.socketpair()
    worker = socket.create_server("worker", family=socket.AF_UNIX)
    with ours, peer, worker, ThreadPoolExecutor(1) as pool:
        worker.settimeout(PATIENCE_S)
        answered = pool.submit(answer_and_leave)
        peer.sendall(OPENING)
        with pytest.raises(error, match=text):
            connections.PeerHandshake(ours).complete(["worker"])
        answered.result()
