"""The order by which a balancer makes a supervisor kill a remote worker that is stuck in a request.

A remote worker's supervisor relays the worker's encrypted link to the balancer. The order cannot
travel on the link: a busy worker reads nothing, and its supervisor cannot decrypt. So the balancer
opens a new connection and sends a ZeroMQ greeting whose unused bytes end with a token.

The token is the random identity of the link whose request the worker is running. The order exposes
the token, but an eavesdropper gains nothing: before the order, the token was only ever sent
encrypted, and by the time of the order, the balancer has given up that link.

The byte before the token says whether the handler may unwind.

A supervisor cannot encrypt messages for the link, so it has only a few ways to tell the balancer
anything: MEMORY_NOTICE, STOP_NOTICE, the flags in its greeting, and ``exit_question.py``.
"""

import os

from balancer.protocol.wire.zmtp.curve_handshake import GREETING
from balancer.protocol.wire.zmtp.zmtp_frames import encode_command

TOKEN_BYTES = 24
_PREFIX = b"kill"
"""The start of every token. It distinguishes a token from an identity that another program has
chosen for its connection. Such an identity may be easy to guess, so it must not allow a kill."""
_SIGNATURE = b"\xffkillable\x7f"
"""The first bytes of a supervisor's greeting, by which a balancer sees that it takes kill orders.
ZeroMQ libraries ignore the eight bytes in the middle (https://rfc.zeromq.org/spec/37/)."""
FLAGS_AT, REVISION, CANNOT_START = 40, 5, 2
"""The position of a byte in the unused part of a supervisor's greeting, and what it holds. The bit
CANNOT_START says that the latest start of the worker has failed. The other bits hold REVISION, and
a balancer refuses a supervisor that has another. Add 4 to it if you change a message to or from a
remote worker that ``docs/reference/protocol.md`` does not describe."""
_UNWIND_AT = len(GREETING) - TOKEN_BYTES - 1
MEMORY_NOTICE = encode_command(b"ERROR", b"\x0cmemory_limit")
"""What a supervisor sends last on a link whose worker it has killed for using too much memory.

These bytes are not encrypted, so the balancer's libzmq closes the link and reports an unexpected
command. The balancer recognizes the notice by that report, and uses it only for an error text.
"""
STOP_NOTICE = encode_command(b"MESSAGE", b"")
"""What a supervisor sends last on a link whose worker has stopped normally. The balancer's libzmq
reports these unencrypted bytes as a malformed message, which identifies the notice."""


def supervisor_greeting(*, cannot_start: bool = False) -> bytes:
    flags = bytes([REVISION | CANNOT_START * cannot_start])
    return _SIGNATURE + GREETING[len(_SIGNATURE) : FLAGS_AT] + flags + GREETING[FLAGS_AT + 1 :]


def takes_kill_orders(greeting: bytes) -> bool:
    return greeting.startswith(_SIGNATURE)


def new_token() -> bytes:
    return _PREFIX + os.urandom(TOKEN_BYTES - len(_PREFIX))


def encode_order(token: bytes, *, may_unwind: bool = False) -> bytes:
    """Return the greeting that orders a supervisor to kill its worker, if the worker is running a
    request of the link that has this token."""
    return GREETING[:_UNWIND_AT] + bytes([may_unwind]) + token


def allows_unwinding(order: bytes) -> bool:
    return order[_UNWIND_AT] == 1


def token_in(received: bytes) -> bytes | None:
    """Return the token if a peer's first bytes are a whole kill order, else None."""
    token = received[len(GREETING) - TOKEN_BYTES : len(GREETING)]
    return token if len(token) == TOKEN_BYTES and token.startswith(_PREFIX) else None
