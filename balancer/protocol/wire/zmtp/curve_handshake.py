"""Track ZeroMQ's encryption handshake (CURVE, https://rfc.zeromq.org/spec/26/), without I/O.

libzmq does the cryptography, but it cannot limit the time and size of a handshake, or accept two
keys on one port. So our code accepts the TCP connection itself. It has one libzmq socket for each
secret key, and relays the peer's handshake to one after the other until a socket accepts it.

Each side begins with its greeting: 64 bytes that name its protocol version and its security
mechanism.
"""

from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp.zmtp_frames import SIGNATURE, encode_command, read_head

_VERSION_AT, _MECHANISM_AT = 10, 12
_MECHANISM = b"CURVE".ljust(20, b"\0")
_MECHANISM_END = _MECHANISM_AT + len(_MECHANISM)
GREETING = SIGNATURE + b"\x03\x01" + _MECHANISM + bytes(32)
CLUSTER_GREETING = b"\xffbalancer\x7f" + GREETING[len(SIGNATURE) :]
"""The greeting that a cluster sends its clients. It has the word "balancer" in eight padding bytes,
which ZeroMQ libraries ignore. If another cluster is given this address as a worker by mistake, it
recognizes the word and can report the mistake."""
FIRST_BYTES = _VERSION_AT + 1
"""How many bytes of our greeting are sent first. They are enough to make a client send its whole
greeting. If we sent more, a client without a key could disconnect before it has named its security
mechanism, and we could not log why it failed."""
_HELLO_START = b"\x04\xc8\x05HELLO"
OPENING_BYTES = len(GREETING) + 2 + 200
"""The size of what a CURVE client sends first: its greeting and its HELLO command."""
REFUSAL = encode_command(b"ERROR", b"\x03400")
"""The command that refuses a client's key. The client's libzmq reports it as the event
HANDSHAKE_FAILED_AUTH."""

TIMEOUT_S = 5.0
"""The time limit for a handshake with a worker. It must allow four round trips, which take 600 ms
each over a satellite link."""
BYTES_MAX = 4096
"""The most bytes that a peer may send during its handshake. A handshake needs about 600, and more
if it has an identity or other metadata."""

TOO_SLOW = f"it did not complete its handshake within {TIMEOUT_S:g} s"
TOO_LONG = f"it sent more than {BYTES_MAX} bytes before the end of its handshake"
TOO_MANY = "too many handshakes are open, most of them from its host"
INVALID = (
    "its handshake is invalid: it must use a REQ or DEALER socket, and set both the public and the "
    "secret CURVE key"
)
NO_KEY = "it has no key: give it the key file of this cluster"
WRONG_KEY = "it has a wrong or an old key: give it the key file of this cluster"
PLAIN = "it uses PLAIN, not CURVE: give it the key file of this cluster"
NOT_CURVE = "it does not speak ZeroMQ with CURVE"
_OTHER_MECHANISMS = {b"NULL": NO_KEY, b"PLAIN": PLAIN}


class CurveHandshake:
    """Relays a peer's encryption handshake to one libzmq socket after another, each with its own
    secret key, until one accepts the peer.

    When ``has_opening`` is True, the caller connects to a libzmq socket and sends it ``received``,
    and then whatever else the peer sends. At the start and after each method call, the caller sends
    the peer ``take_output()``. It must do so even if the call has raised WireError, which says why
    the peer is refused.
    """

    def __init__(self, greeting: bytes = GREETING) -> None:
        self._greeting = greeting
        self.received = b""
        """All bytes that the peer has sent so far. They are replayed to each socket that is
        tried."""
        self._from_socket = b""
        self._output = self._greeting[:FIRST_BYTES]
        self._taken_bytes = 0

    @property
    def has_opening(self) -> bool:
        """Return True once the peer has sent the first two messages of the CURVE handshake."""
        return len(self.received) >= OPENING_BYTES

    def take_output(self) -> bytes:
        """Return the bytes to send to the peer next. Each byte is returned once."""
        data = self._output[self._taken_bytes :]
        self._taken_bytes += len(data)
        return data

    def on_peer_data(self, data: bytes) -> None:
        """Record bytes from the peer. Raise WireError if it is no CURVE client or sends too
        much."""
        self.received += data
        try:
            check_opening(self.received)
        except WireError:
            # Send our whole greeting, which tells the peer that it needs CURVE.
            self._output = self._greeting
            raise
        if len(self.received) > BYTES_MAX:
            raise WireError(TOO_LONG)
        if len(self.received) >= _MECHANISM_END and len(self._output) < len(GREETING):
            self._output = self._greeting

    def on_socket_data(self, data: bytes) -> bool:
        """Queue bytes from libzmq's socket for the peer. Return True if the socket has accepted the
        peer, and raise WireError if it has refused its key."""
        self._from_socket += data
        self._output = self._greeting + self._from_socket[len(GREETING) :]
        names = command_names(self._from_socket)
        if b"ERROR" in names:
            raise WireError(WRONG_KEY)
        return b"READY" in names

    def on_socket_closed(self) -> None:
        """Handle a libzmq socket that closes during the handshake. If it had not replied yet, its
        secret key does not fit, and the next socket can be tried. Otherwise raise WireError."""
        if command_names(self._from_socket):
            raise WireError(INVALID)
        self._from_socket = b""

    def refuse_key(self) -> WireError:
        """Queue the refusal for a peer with an unknown key. Return the error to raise."""
        self._output = self._greeting + REFUSAL
        return WireError(WRONG_KEY)


def check_opening(data: bytes) -> None:
    """Check the first bytes of a peer. Raise WireError, with the cause, if it is no CURVE
    client."""
    if data[:1] not in (b"", b"\xff"):
        raise WireError(NOT_CURVE)
    if len(data) > _VERSION_AT and (not data[_VERSION_AT - 1] & 1 or data[_VERSION_AT] < 3):
        raise WireError(NOT_CURVE)
    mechanism = data[_MECHANISM_AT:_MECHANISM_END]
    if len(mechanism) == len(_MECHANISM) and mechanism != _MECHANISM:
        raise WireError(_OTHER_MECHANISMS.get(mechanism.rstrip(b"\0"), NOT_CURVE))
    if not _HELLO_START.startswith(data[len(GREETING) : len(GREETING) + len(_HELLO_START)]):
        raise WireError(NOT_CURVE)


def command_names(data: bytes) -> list[bytes]:
    """Return the names of the handshake commands, such as READY, in a ZeroMQ server's bytes."""
    names, at = [], len(GREETING)
    while at < len(data) and (head := read_head(data, at)) is not None:
        at = head.start + head.size_bytes
        if head.start < at <= len(data):
            names.append(data[head.start + 1 : head.start + 1 + data[head.start]])
    return names
