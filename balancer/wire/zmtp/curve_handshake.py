"""Track ZeroMQ's encryption handshake (CURVE, https://rfc.zeromq.org/spec/26/), without I/O.

libzmq does the cryptography, but cannot limit a handshake or accept two keys on one port. So we own
the TCP connection, and pass the handshake on to one libzmq socket for each secret in turn.
"""

from balancer.wire.encoding import WireError
from balancer.wire.zmtp.zmtp_frames import FRAMING, encode_command

_SIGNATURE = b"\xff\x00\x00\x00\x00\x00\x00\x00\x01\x7f"
_VERSION_AT, _MECHANISM_AT = 10, 12
_MECHANISM = b"CURVE".ljust(20, b"\0")
_MECHANISM_END = _MECHANISM_AT + len(_MECHANISM)
GREETING = _SIGNATURE + b"\x03\x01" + _MECHANISM + bytes(32)
CLUSTER_GREETING = b"\xffbalancer\x7f" + GREETING[len(_SIGNATURE) :]
"""A cluster's greeting to its clients, by which another cluster sees that it is no worker. ZeroMQ
libraries ignore the eight letters."""
FIRST_BYTES = _VERSION_AT + 1
"""How much of our greeting makes a client send all of its own. With more, a client without a key
could disconnect before it has named its mechanism."""
_HELLO_START = b"\x04\xc8\x05HELLO"
OPENING_BYTES = len(GREETING) + 2 + 200
"""A client's greeting and its HELLO command."""
REFUSAL = encode_command(b"ERROR", b"\x03400")
"""libzmq reports this to its user as HANDSHAKE_FAILED_AUTH."""

TIMEOUT_S = 5.0
"""A handshake takes four round trips, and a satellite link has one of 600 ms."""
BYTES_MAX = 4096
"""A handshake needs some 600 bytes, and more for an identity and other metadata."""

TOO_SLOW = f"it did not complete its handshake within {TIMEOUT_S:g} s"
TOO_LONG = f"it sent more than {BYTES_MAX} bytes before the end of its handshake"
TOO_MANY = "too many handshakes are open, most of them from its host"
INVALID = "its handshake is invalid: it needs a REQ or DEALER socket and both halves of the key"
NO_KEY = "it has no key: give it the key file of this cluster"
WRONG_KEY = "it has a wrong or an old key: give it the key file of this cluster"
PLAIN = "it uses PLAIN, not CURVE: give it the key file of this cluster"
NOT_CURVE = "it does not speak ZeroMQ with CURVE"
_OTHER_MECHANISMS = {b"NULL": NO_KEY, b"PLAIN": PLAIN}


class CurveHandshake:
    """Relays a peer's encryption handshake to one libzmq socket after another, each with its own
    secret key, until one accepts the peer.

    Once ``has_opening``, connect to a socket and send it ``received``, and whatever the peer sends
    later. Send the peer ``take_output()`` at the start and after each call, also if that raises
    WireError with the cause of a refusal.
    """

    def __init__(self, greeting: bytes = GREETING) -> None:
        self._greeting = greeting
        self.received = b""
        """All that the peer has sent."""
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
            self._output = self._greeting  # it tells the peer that CURVE is needed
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
    while at < len(data) and (head := FRAMING.read(data, at)) is not None:
        at = head.start + head.size_bytes
        if head.start < at <= len(data):
            names.append(data[head.start + 1 : head.start + 1 + data[head.start]])
    return names
