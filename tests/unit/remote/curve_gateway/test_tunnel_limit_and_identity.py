"""One tunnel in this process, with a ROUTER socket that does not encrypt."""

import socket
from contextlib import ExitStack, closing
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import zmq

from balancer.process.event_loop import Loop
from balancer.remote.curve_gateway.tunnel import GatewayContext, Tunnel
from balancer.wire.zmtp.zmtp_client import OPENING, encode_message, encode_opening
from tests.support.waiting import PATIENCE_S, wait_until

MESSAGE_BYTES_MAX = 100


@pytest.fixture
def ends(tmp_path, monkeypatch):
    """What surrounds a tunnel. ``causes`` has an entry once it is closed."""
    monkeypatch.chdir(tmp_path)  # the path of a Unix socket must be short
    with ExitStack() as stack:
        loop = stack.enter_context(closing(Loop()))
        balancer = stack.enter_context(socket.create_server("balancer", family=socket.AF_UNIX))
        balancer.settimeout(PATIENCE_S)
        context = zmq.Context()
        stack.callback(context.destroy, 0)
        router = Mock(socket=context.socket(zmq.ROUTER), encrypted=Mock(unsent=b""))
        router.socket.bind("inproc://router")
        client, causes = Mock(unsent=b""), []
        gateway = GatewayContext(context, loop.selector, "balancer", MESSAGE_BYTES_MAX)
        tunnel = Tunnel(gateway, client, router, loop.after, lambda _, cause: causes.append(cause))
        stack.callback(tunnel.close)
        yield SimpleNamespace(
            loop=loop,
            balancer=balancer,
            context=context,
            router=router,
            client=client,
            causes=causes,
            tunnel=tunnel,
        )


def test_a_message_above_the_limit_ends_the_tunnel_and_the_cause_names_the_fix(ends):
    ends.client.on_data(bytes(MESSAGE_BYTES_MAX))
    assert ends.causes == []
    ends.client.on_data(b"x")
    [cause] = ends.causes
    assert cause.endswith(
        "a message above 100 bytes: send smaller messages, or raise the option 'max_body'"
    )
    ends.router.encrypted.send.assert_called_once_with(bytes(MESSAGE_BYTES_MAX))
    ends.client.close.assert_called_once()


def test_the_balancer_learns_the_identity_of_a_client_on_a_new_connection(ends):
    def turn():
        ends.loop.after(0.01, lambda: None)
        ends.loop.turn()

    def read_connection():
        with ends.balancer.accept()[0] as connection, connection.makefile("rb") as stream:
            connection.settimeout(PATIENCE_S)
            return stream.read()

    with ends.context.socket(zmq.DEALER) as dealer:
        dealer.identity = b"one"
        dealer.connect("inproc://router")
        dealer.send(b"request")
        wait_until(lambda: not ends.tunnel.is_idle, step=turn)
    ends.tunnel.close()
    assert read_connection() == OPENING
    assert read_connection() == encode_opening(b"one") + encode_message([b"request"])
