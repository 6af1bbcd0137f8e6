"""Protect ZeroMQ sockets with libzmq's CURVE. Both ends use the key pair of the same secret."""

from collections.abc import Callable, Sequence
from functools import lru_cache

import zmq
from zmq.utils import z85

_DOMAIN = b"failover-cluster"
_ZAP_ADDRESS = "inproc://zeromq.zap.01"
"""Where libzmq asks whether a peer may connect (https://rfc.zeromq.org/spec/27/)."""


def new_secret() -> bytes:
    """Return a random secret key in Z85."""
    return zmq.curve_keypair()[1]


@lru_cache(maxsize=8)
def public_key(secret: bytes) -> bytes:
    """Return the public key of this secret in Z85."""
    return zmq.curve_public(secret)


def protect_client(socket: zmq.Socket[bytes], secret: bytes) -> None:
    """Let the socket talk only to a server with this secret. Call this before ``connect``."""
    socket.curve_serverkey = socket.curve_publickey = public_key(secret)
    socket.curve_secretkey = secret


def protect_server(socket: zmq.Socket[bytes], secret: bytes) -> None:
    """Let the socket accept only clients that the ``Authenticator`` of its context accepts. Call
    this before ``bind``."""
    socket.curve_server = True
    socket.curve_secretkey = secret
    # Without both options, libzmq accepts every client key while no authenticator is bound.
    socket.zap_domain = _DOMAIN
    socket.setsockopt(zmq.ZAP_ENFORCE_DOMAIN, 1)


class Authenticator:
    """Tells libzmq which clients the servers of one context may accept. A handshake waits until
    ``answer`` is called, so call it whenever the descriptor is readable."""

    def __init__(self, context: zmq.SyncContext, secrets: Callable[[], Sequence[bytes]]) -> None:
        """Accept the clients that have one of the current ``secrets``."""
        self._secrets = secrets
        self._socket = context.socket(zmq.REP)
        self._socket.linger = 0
        self._socket.bind(_ZAP_ADDRESS)
        self.answer()  # the descriptor signals only after an empty read

    def fileno(self) -> int:
        return int(self._socket.fileno())

    def answer(self) -> None:
        """Accept or refuse all clients that wait for it."""
        while True:
            try:
                version, id, _, _, _, *credentials = self._socket.recv_multipart(zmq.NOBLOCK)
            except zmq.Again:
                return
            known = [[b"CURVE", z85.decode(public_key(secret))] for secret in self._secrets()]
            status = b"200" if credentials in known else b"400"
            self._socket.send_multipart([version, id, status, b"", b"", b""])

    def close(self) -> None:
        self._socket.close()
