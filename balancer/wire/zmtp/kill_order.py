"""The order by which a balancer has a supervisor kill a remote worker that is busy.

Such a worker reads nothing, and its supervisor cannot decrypt. So the order has a connection of its
own, and is a ZMTP greeting that ends with a token. The token is the random identity of the link
whose request the worker runs. It was only ever sent encrypted, and that link is closed, so the
order is of no use to anyone who reads it. The byte before the token says whether the handler may
unwind. An older supervisor does not read that byte, and an older balancer leaves it zero.

In the other direction, a supervisor can say little: MEMORY_NOTICE, STOP_NOTICE, and the
flags in its greeting.
"""

import os

from balancer.wire.zmtp.curve_handshake import GREETING
from balancer.wire.zmtp.zmtp_frames import encode_command

TOKEN_BYTES = 24
_PREFIX = b"kill"
"""Tells a token from an identity that another program has chosen, which may be easy to guess."""
_SIGNATURE = b"\xffkillable\x7f"
"""ZeroMQ libraries ignore the eight bytes in the middle (https://rfc.zeromq.org/spec/37/)."""
FLAGS_AT, TAKES_ORDERS, CANNOT_START = 40, 1, 2
"""A byte in the filler of a supervisor's greeting, and its bits: it takes the orders of
``supervisor_messages.py``; the latest start of its worker has failed."""
_UNWIND_AT = len(GREETING) - TOKEN_BYTES - 1
MEMORY_NOTICE = encode_command(b"ERROR", b"\x0cmemory_limit")
"""The last bytes on a link whose worker was killed for its memory. They are not encrypted, so
libzmq closes the link and reports an unexpected command. That only changes the text of an error."""
STOP_NOTICE = encode_command(b"MESSAGE", b"")
"""The same for a worker that has stopped in order. libzmq reports a malformed message."""


def supervisor_greeting(*, cannot_start: bool = False) -> bytes:
    flags = bytes([TAKES_ORDERS | CANNOT_START * cannot_start])
    return _SIGNATURE + GREETING[len(_SIGNATURE) : FLAGS_AT] + flags + GREETING[FLAGS_AT + 1 :]


def takes_kill_orders(greeting: bytes) -> bool:
    return greeting.startswith(_SIGNATURE)


def new_token() -> bytes:
    return _PREFIX + os.urandom(TOKEN_BYTES - len(_PREFIX))


def encode_order(token: bytes, *, may_unwind: bool = False) -> bytes:
    """Return the greeting that orders the kill of the worker that is busy for this token's link."""
    return GREETING[:_UNWIND_AT] + bytes([may_unwind]) + token


def allows_unwinding(order: bytes) -> bool:
    return order[_UNWIND_AT] == 1


def token_in(received: bytes) -> bytes | None:
    """Return the token if a peer's first bytes are a whole kill order, else None."""
    token = received[len(GREETING) - TOKEN_BYTES : len(GREETING)]
    return token if len(token) == TOKEN_BYTES and token.startswith(_PREFIX) else None
