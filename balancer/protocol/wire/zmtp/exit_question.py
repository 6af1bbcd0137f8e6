"""The question by which a balancer learns the exit code of a remote worker that has died.

Like a kill order (``kill_order.py``), it is a ZeroMQ greeting on a new connection to the worker's
supervisor. Its unused bytes end with the *name* of the lost link, which is a digest of the link's
token. The token itself would let an eavesdropper kill a worker that has only lost its connection.

The supervisor sends its greeting, and then the exit code in two bytes. If no process has ended with
a request of that link within WAIT_S, it closes the connection instead.
"""

from collections.abc import Generator
from hashlib import sha256

from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp.curve_handshake import GREETING
from balancer.protocol.wire.zmtp.kill_order import TOKEN_BYTES
from balancer.protocol.wire.zmtp.worker_handshake import HandshakeStep

WAIT_S = 0.5
_PREFIX = b"exit"
_CODE_BYTES = 2


def name_of(token: bytes) -> bytes:
    return (_PREFIX + sha256(token).digest())[:TOKEN_BYTES]


def ask(name: bytes) -> Generator[HandshakeStep, bytes, int]:
    """Yield the steps of the question, and return the exit code. Raise WireError without one."""
    try:
        answer = yield HandshakeStep(len(GREETING) + _CODE_BYTES, GREETING[:-TOKEN_BYTES] + name)
    except TimeoutError, EOFError:
        raise WireError("its supervisor has told no exit code") from None
    return int.from_bytes(answer[-_CODE_BYTES:], signed=True)


def name_in(received: bytes) -> bytes | None:
    """Return the link's name if a peer's first bytes are a whole question, else None."""
    name = received[len(GREETING) - TOKEN_BYTES : len(GREETING)]
    return name if len(name) == TOKEN_BYTES and name.startswith(_PREFIX) else None


def encode_answer(exit_code: int) -> bytes:
    return exit_code.to_bytes(_CODE_BYTES, signed=True)
