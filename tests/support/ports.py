"""Free TCP ports on loopback."""

import atexit
import contextlib
import random
import socket
from collections import deque
from contextlib import suppress

PORTS = range(20_000, 32_000)
"""Systems give the ports from 32768 on to outgoing connections."""
CLAIMS_MAX = 32

_claims: deque[socket.socket] = deque()
_dice = random.SystemRandom()


def free_port() -> int:
    """Return a port that is free, and that no other test process gets soon.

    The claim is a UDP socket with the same number, so it also holds between two runs of pytest.
    """
    for port in _dice.sample(PORTS, 1000):
        claim = socket.socket(type=socket.SOCK_DGRAM)
        with contextlib.suppress(OSError), socket.socket() as probe:
            claim.bind(("127.0.0.1", port))
            probe.bind(("127.0.0.1", port))
            _claims.append(claim)
            _release(keep=CLAIMS_MAX)
            return port
        claim.close()
    raise OSError(f"no free port in {PORTS}")


def free_address() -> str:
    return f"tcp://127.0.0.1:{free_port()}"


@atexit.register
def _release(keep: int = 0) -> None:
    while len(_claims) > keep:
        _claims.popleft().close()


def two_free_ports():
    for _ in range(100):
        first = free_port()
        with suppress(OSError), socket.create_server(("127.0.0.1", first + 1)):
            return first
    raise OSError("no two free ports in a row")
