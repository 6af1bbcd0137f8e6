"""The ROUTER has an encrypted endpoint for each secret of the key file."""

import os
from contextlib import closing
from tempfile import TemporaryDirectory

import pytest
import zmq

from balancer.protocol.default_limits import Limits
from balancer.protocol.net.keys.curve import new_secret, protect_client
from balancer.protocol.net.keys.socket_paths import socket_path
from balancer.router.core import events as ev
from balancer.router.transport import Transport
from tests.support.machines.key_files import write_keys
from tests.support.waiting import wait_until


@pytest.mark.slow
def test_the_endpoint_of_a_removed_key_is_closed_and_the_other_stays(tmp_path, monkeypatch):
    def serve():
        events.extend(transport.poll(0.0))

    def is_heard(client):
        events.clear()
        client.send(b"\x01")
        return wait_until(lambda: ev.RequestArrived in map(type, events), step=serve)

    monkeypatch.setattr("balancer.router.clients.keyed_endpoints.UNBIND_AFTER_S", 0.3)
    old, new, events = new_secret(), new_secret(), []
    with (
        TemporaryDirectory(dir="/tmp") as folder,
        closing(Transport(Limits(), "boot", 64)) as transport,
        zmq.Context() as context,
        context.socket(zmq.DEALER) as with_old,
        context.socket(zmq.DEALER) as with_new,
    ):
        transport.frontend.bind(f"ipc://{folder}/clients")
        transport.bind_for_keys(write_keys(tmp_path / "key", old, new), pytest.fail)
        for client, secret in (with_old, old), (with_new, new):
            client.linger = 0
            protect_client(client, secret)
            client.connect(f"ipc://{socket_path(folder, secret)}")
            assert is_heard(client)
        with with_old.get_monitor_socket(zmq.EVENT_DISCONNECTED) as monitor:
            write_keys(tmp_path / "key", new)
            wait_until(lambda: monitor.poll(0), step=serve)
            with_old.disable_monitor()
        assert not os.path.exists(socket_path(folder, old))
        assert is_heard(with_new)
