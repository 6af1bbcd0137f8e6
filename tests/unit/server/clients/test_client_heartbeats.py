"""A client that has announced heartbeats is disconnected when it stays silent."""

import socket
from contextlib import closing
from pathlib import Path

import pytest

from balancer.core.events import ClientGone
from balancer.server.clients import client_heartbeats
from balancer.wire.zmtp.zmtp_frames import encode_command
from tests.support.fakes.zmtp_dealer import GREETING, READY
from tests.support.waiting import NEVER_S
from tests.unit.server.clients.frontend_loop import Loop


def test_a_client_gets_pongs_and_is_closed_when_it_is_silent_for_longer_than_it_announced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ping = encode_command(b"PING", int(NEVER_S * 10).to_bytes(2, "big"))
    with closing(Loop()) as loop, socket.socket(socket.AF_UNIX) as client:
        monkeypatch.setattr(client_heartbeats, "monotonic", loop.now)
        loop.frontend.bind(f"ipc://{tmp_path}/socket")
        client.connect(f"{tmp_path}/socket")
        client.sendall(GREETING + READY + b"\x01\0\0\x01x")
        request = loop.arrival()
        for _ in range(3):
            client.sendall(ping)
            loop.settle()
            assert client.recv(1000, socket.MSG_DONTWAIT).endswith(encode_command(b"PONG", b""))
            loop.skip(NEVER_S / 2)
            loop.quiet_turn()
        loop.skip(NEVER_S / 2)
        assert loop.read() == [ClientGone(request.client)]
