"""Prove with real handshakes that a server accepts the key, and refuses another one."""

import select
from contextlib import closing
from time import monotonic

import zmq

from balancer.net.keys.curve import (
    Authenticator,
    new_secret,
    protect_client,
    protect_server,
    public_key,
)
from balancer.net.zmq_socket import Monitor
from balancer.text.command_name import how_to_install

TIMEOUT_S = 10.0
_ACCEPTED, _REFUSED = zmq.EVENT_HANDSHAKE_SUCCEEDED, zmq.EVENT_HANDSHAKE_FAILED_AUTH
_WHEEL = "--force-reinstall --only-binary pyzmq pyzmq"
_FIX = f"install the wheel of pyzmq: {how_to_install(_WHEEL)}"


class Unprotected(Exception):
    """This libzmq cannot protect a socket. The text says the fix."""


def prove_protection(context: zmq.SyncContext, authenticator: Authenticator, secret: bytes) -> None:
    """Raise Unprotected unless servers of this context accept the secret and refuse another."""
    if not zmq.has("curve"):
        raise Unprotected(f"this libzmq has no CURVE; {_FIX}")
    if _shake_hands(context, authenticator, secret, new_secret()) != _REFUSED:
        raise Unprotected(f"a test with a wrong key was not refused; {_FIX}")
    if _shake_hands(context, authenticator, secret, secret) != _ACCEPTED:
        raise Unprotected(f"a test with the right key was not accepted; {_FIX}")


def _shake_hands(
    context: zmq.SyncContext, authenticator: Authenticator, secret: bytes, client_secret: bytes
) -> int | None:
    """Return the event that ends the handshake of a client which knows the server's public key."""
    with (
        context.socket(zmq.REP) as server,
        context.socket(zmq.REQ) as client,
        closing(Monitor(context, client, _ACCEPTED | _REFUSED)) as monitor,
    ):
        server.linger = client.linger = 0
        protect_server(server, secret)
        server.bind("tcp://127.0.0.1:*")
        protect_client(client, client_secret)
        client.curve_serverkey = public_key(secret)
        client.connect(server.getsockopt_string(zmq.LAST_ENDPOINT))
        poll, ends_at = select.poll(), monotonic() + TIMEOUT_S
        poll.register(authenticator, select.POLLIN)
        poll.register(monitor, select.POLLIN)
        while (left_s := ends_at - monotonic()) > 0:
            authenticator.answer()
            for event, _ in monitor.read():
                return event
            poll.poll(left_s * 1000)
    return None
