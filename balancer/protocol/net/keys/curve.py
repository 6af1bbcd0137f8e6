"""Encrypt ZeroMQ sockets with CURVE, libzmq's encryption, and self-test that it works.

Client and server share one secret key. Each derives the same key pair from it, so no public keys
have to be exchanged.
"""

import select
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import lru_cache
from time import monotonic

import zmq
from zmq.utils import z85

from balancer.protocol.net.spare_descriptors import OF_SELF_TEST, check_spare
from balancer.protocol.net.zmq_socket import Monitor
from balancer.system.text.run_and_install_commands import how_to_install

_DOMAIN = b"failover-cluster"
_ZAP_ADDRESS = "inproc://zeromq.zap.01"
"""The address at which libzmq asks the application whether a peer may connect, in its
authentication protocol ZAP (https://rfc.zeromq.org/spec/27/)."""
SELF_TEST_TIMEOUT_S = 10.0
_ACCEPTED = zmq.EVENT_HANDSHAKE_SUCCEEDED
_REFUSED = zmq.EVENT_HANDSHAKE_FAILED_AUTH
_WHEEL = "--force-reinstall --only-binary=pyzmq pyzmq"
_FIX = f"install the wheel of pyzmq: {how_to_install(_WHEEL)}"


def new_secret() -> bytes:
    """Return a random secret key for ZeroMQ's encryption, in its text encoding Z85."""
    return zmq.curve_keypair()[1]


@lru_cache(maxsize=8)
def public_key(secret: bytes) -> bytes:
    """Return the public key that belongs to a secret key, in ZeroMQ's text encoding Z85."""
    return zmq.curve_public(secret)


def protect_client(socket: zmq.Socket[bytes], secret: bytes) -> None:
    """Make the socket a CURVE client that talks only to a server with this secret. Call this before
    ``connect``."""
    socket.curve_serverkey = socket.curve_publickey = public_key(secret)
    socket.curve_secretkey = secret


def protect_server(socket: zmq.Socket[bytes], secret: bytes) -> None:
    """Make the socket a CURVE server that accepts only the clients that the ``Authenticator`` of
    its context accepts. Call this before ``bind``."""
    socket.curve_server = True
    socket.curve_secretkey = secret
    # Without both options, libzmq accepts every client key while no authenticator is bound.
    socket.zap_domain = _DOMAIN
    socket.setsockopt(zmq.ZAP_ENFORCE_DOMAIN, 1)


class Authenticator:
    """Tells libzmq which encrypted clients to accept, over its authentication protocol ZAP. A
    handshake waits for ``answer``, so call that whenever the descriptor is readable."""

    def __init__(self, context: zmq.SyncContext, secrets: Callable[[], Sequence[bytes]]) -> None:
        """Accept the clients that have one of the current ``secrets``."""
        self._secrets = secrets
        self._socket = context.socket(zmq.REP)
        self._socket.linger = 0
        self._socket.bind(_ZAP_ADDRESS)
        # ZeroMQ signals new messages on the descriptor only after a read has found none, so read
        # once now.
        self.answer()

    def fileno(self) -> int:
        return int(self._socket.fileno())

    def answer(self) -> None:
        """Answer libzmq's pending authentication requests: accept each client with a current
        secret, and refuse the others. Accept each client of an unencrypted endpoint, too. libzmq
        asks about these if the endpoint was bound after an encrypted one of the same socket."""
        while True:
            try:
                version, id, _, _, _, *credentials = self._socket.recv_multipart(zmq.NOBLOCK)
            except zmq.Again:
                return
            known = [[b"CURVE", z85.decode(public_key(secret))] for secret in self._secrets()]
            status = b"200" if credentials in known or credentials == [b"NULL"] else b"400"
            self._socket.send_multipart([version, id, status, b"", b"", b""])

    def close(self) -> None:
        self._socket.close()


class Unprotected(Exception):
    """Raised if the installed libzmq fails the self-test of its encryption. The message says how to
    fix that."""


def prove_protection(context: zmq.SyncContext, authenticator: Authenticator, secret: bytes) -> None:
    """Test with real handshakes that encrypted ZeroMQ sockets accept the right secret and refuse
    another. Raise Unprotected if they do not."""
    if not zmq.has("curve"):
        raise Unprotected(f"this libzmq has no CURVE encryption; {_FIX}")
    # Without file descriptors, libzmq aborts, or a handshake times out as if libzmq were faulty.
    check_spare(OF_SELF_TEST)
    if _shake_hands(context, authenticator, secret, new_secret()) != _REFUSED:
        raise Unprotected(
            f"in the self-test of libzmq's encryption, a wrong key was not refused; {_FIX}"
        )
    if _shake_hands(context, authenticator, secret, secret) != _ACCEPTED:
        raise Unprotected(
            f"in the self-test of libzmq's encryption, the right key was not accepted; {_FIX}"
        )


def _shake_hands(
    context: zmq.SyncContext, authenticator: Authenticator, secret: bytes, client_secret: bytes
) -> int | None:
    """Run one encrypted test handshake on loopback, as a client with ``client_secret``. Return the
    ZeroMQ event for its success or failure, or None after a timeout."""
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
        poll, ends_at = select.poll(), monotonic() + SELF_TEST_TIMEOUT_S
        poll.register(authenticator, select.POLLIN)
        poll.register(monitor, select.POLLIN)
        while (left_s := ends_at - monotonic()) > 0:
            authenticator.answer()
            for event, _ in monitor.read():
                return event
            poll.poll(left_s * 1000)
    return None
