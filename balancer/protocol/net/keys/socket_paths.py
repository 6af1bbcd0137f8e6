"""Name the Unix socket at which a process serves the peers that have one secret key.

A libzmq listener has only one key, and cannot limit what a peer sends before its handshake. So the
balancer and a remote worker listen at a private socket for each secret of the key file, and another
process relays the TCP connections to these sockets.
"""

import os
from hashlib import blake2b


def socket_path(directory: str, secret: bytes) -> str:
    """Return the path of the socket for one secret key, without revealing that key."""
    return os.path.join(directory, blake2b(secret, digest_size=6).hexdigest())
