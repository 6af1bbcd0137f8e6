"""The handshakes at the start find a server that accepts too much or too little."""

from contextlib import closing

import pytest
import zmq

from balancer.protocol.net.keys import curve
from balancer.protocol.net.keys.curve import (
    Authenticator,
    new_secret,
    protect_client,
    protect_server,
)
from balancer.protocol.net.zmq_socket import Monitor
from tests.support.waiting import wait_until

SECRET, OTHER = new_secret(), new_secret()


def prove(*accepted):
    with zmq.Context() as context, closing(Authenticator(context, lambda: accepted)) as zap:
        curve.prove_protection(context, zap, SECRET)


def test_only_a_correct_server_passes(monkeypatch):
    monkeypatch.setattr(curve, "new_secret", lambda: OTHER)
    prove(SECRET)
    with pytest.raises(curve.Unprotected, match="wrong key was not refused"):
        prove(SECRET, OTHER)
    with pytest.raises(curve.Unprotected, match="right key was not accepted"):
        prove()


def test_without_an_authenticator_no_client_is_accepted():
    ends = zmq.EVENT_HANDSHAKE_SUCCEEDED | zmq.EVENT_DISCONNECTED
    with (
        zmq.Context() as context,
        context.socket(zmq.REP) as server,
        context.socket(zmq.REQ) as client,
        closing(Monitor(context, client, ends)) as monitor,
    ):
        protect_server(server, SECRET)
        protect_client(client, SECRET)
        server.bind("tcp://127.0.0.1:*")
        client.connect(server.last_endpoint.decode())
        event, _ = wait_until(lambda: next(monitor.read(), None))
    assert event == zmq.EVENT_DISCONNECTED
