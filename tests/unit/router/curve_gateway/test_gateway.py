"""A gateway in this process, in front of the balancer of a real cluster."""

import socket
from contextlib import closing
from pathlib import Path
from selectors import EVENT_READ
from tempfile import TemporaryDirectory
from types import SimpleNamespace

import pytest

from balancer.protocol.net.keys.curve import new_secret
from balancer.protocol.net.keys.key_file import KeyFile
from balancer.protocol.net.keys.socket_paths import socket_path
from balancer.protocol.net.listener import Listener, listen_unix
from balancer.protocol.wire.zmtp.curve_handshake import CLUSTER_GREETING, GREETING
from balancer.protocol.wire.zmtp.zmtp_frames import encode_command
from balancer.router.curve_gateway.gateway import Gateway
from balancer.system.process.event_loop import Loop
from tests.support.fixtures.keyed_cluster import keyed_cluster
from tests.support.handlers.curve_gateway_jobs import send
from tests.support.machines.key_files import write_keys
from tests.support.ports import free_address
from tests.support.waiting import wait_until


@pytest.fixture
def gateway(tmp_path):
    """The gateway shares its directory with no balancer until a test links a socket into it."""

    def run_until(condition):
        wait_until(condition, step=loop.turn)

    secret, address, log = new_secret(), free_address(), []
    keys = KeyFile(write_keys(tmp_path / "key", secret))
    with (
        TemporaryDirectory(dir="/tmp") as directory,
        closing(Loop()) as loop,
        closing(Listener(address)) as listener,
    ):
        relays = Gateway(
            loop.selector, listener, directory, keys, 10, loop.after, log.append
        ).relays
        yield SimpleNamespace(
            address=address,
            secret=secret,
            directory=directory,
            log=log,
            relays=relays,
            selector=loop.selector,
            run_until=run_until,
        )
        for key in list(loop.selector.get_map().values()):
            key.fileobj.close()


@pytest.mark.slow
def test_an_open_request_does_not_keep_a_removed_key_valid(gateway, connect, tmp_path, monkeypatch):
    monkeypatch.setattr("balancer.router.curve_gateway.gateway.REMOVED_KEY_GRACE_S", 0.3)
    with keyed_cluster(tmp_path, "--runtime-dir", gateway.directory) as cluster:
        [plain] = Path(gateway.directory).rglob("clients")
        path = Path(socket_path(gateway.directory, cluster.secret))
        path.symlink_to(plain.with_name(path.name))
        write_keys(tmp_path / "key", cluster.secret)
        client = connect(gateway, cluster.secret)
        for _ in range(2):
            send(client, {"after": str(tmp_path / "end")})
        gateway.run_until(lambda: cluster.look()["queue"]["length"] == 1)
        write_keys(tmp_path / "key", new_secret())
        gateway.run_until(lambda: not gateway.relays)
        assert "its key was removed" in gateway.log[0]
        wait_until(lambda: cluster.look()["queue"]["length"] == 0)
        (tmp_path / "end").touch()


def test_a_balancer_that_exits_in_the_handshake_is_not_taken_for_a_wrong_key(gateway):
    def exit_balancer():
        connection, _ = balancer.accept()
        gateway.selector.unregister(balancer)
        balancer.close()
        connection.close()

    watched = gateway.selector.get_map()
    without_connections = len(watched)
    with (
        listen_unix(socket_path(gateway.directory, gateway.secret), 0o600) as balancer,
        socket.create_connection(("127.0.0.1", int(gateway.address.split(":")[2]))) as client,
    ):
        gateway.selector.register(balancer, EVENT_READ, exit_balancer)
        client.sendall(GREETING + encode_command(b"HELLO", bytes(194)))
        gateway.run_until(lambda: balancer.fileno() < 0 and len(watched) == without_connections)
        with client.makefile("rb") as received:
            assert received.read() == CLUSTER_GREETING
    assert gateway.log == []
