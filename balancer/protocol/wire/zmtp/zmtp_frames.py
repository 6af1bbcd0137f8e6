"""Encode and read the frames of a handshake in ZeroMQ's protocol (https://rfc.zeromq.org/spec/37/).

Each side first sends its *greeting*, and then *commands*, such as READY. Each command is a frame,
which begins with a *head*: its flags and its size.
"""

from typing import NamedTuple

from balancer.protocol.wire.encoding import WireError

MORE, LONG, COMMAND = 1, 2, 4
"""The flags of a frame. MORE: another frame of the message follows. LONG: the size has 8 bytes
instead of 1. COMMAND: the frame is a protocol command, not a part of a message."""
SIGNATURE = b"\xff\x00\x00\x00\x00\x00\x00\x00\x01\x7f"
"""The first bytes of a greeting. They suit every version: a peer of version 1.0, which has no
greeting, reads them as an empty routing id."""
GREETING = SIGNATURE + b"\x03\x01" + b"NULL".ljust(20, b"\0") + bytes(32)
"""The greeting of version 3.1 without encryption."""
WORKER_PROPERTY = b"X-Failover-Worker"
"""The name of a property in the READY command of this package's workers, which tells them from a
worker of the user's own."""


class Head(NamedTuple):
    """The decoded prefix of a ZeroMQ frame: its flags, its size, and where its content starts."""

    flags: int
    start: int
    size_bytes: int


def encode_head(flags: int, size_bytes: int) -> bytes:
    if size_bytes < 256:
        return bytes((flags, size_bytes))
    return bytes((flags | LONG,)) + size_bytes.to_bytes(8, "big")


def read_head(data: bytes, at: int) -> Head | None:
    """Return the head that begins at ``at``, or None if bytes are missing. Raise WireError if it is
    invalid."""
    flags = data[at]
    if flags > (LONG | COMMAND) or flags & (MORE | COMMAND) == (MORE | COMMAND):
        raise WireError(f"a ZMTP frame has the invalid flags {flags}")
    start = at + (9 if flags & LONG else 2)
    if len(data) < start:
        return None
    return Head(flags & ~LONG, start, int.from_bytes(data[at + 1 : start], "big"))


def encode_command(name: bytes, data: bytes = b"") -> bytes:
    body = bytes((len(name),)) + name + data
    return encode_head(COMMAND, len(body)) + body


def encode_ready(socket_type: bytes, identity: bytes = b"") -> bytes:
    """Encode the READY command, which ends a ZeroMQ handshake and names the socket type."""
    kind = _encode_property(b"Socket-Type", socket_type)
    return encode_command(b"READY", kind + _encode_property(b"Identity", identity))


def _encode_property(name: bytes, value: bytes) -> bytes:
    return bytes((len(name),)) + name + len(value).to_bytes(4, "big") + value


def split_field(data: bytes, length_bytes: int) -> tuple[bytes, bytes]:
    """Split a length-prefixed field off the start of ``data``. Return the field and the rest."""
    end = length_bytes + int.from_bytes(data[:length_bytes], "big")
    return data[length_bytes:end], data[end:]
