"""ZMTP frame heads: decode and encode the flags and the size that precede each frame.

Versions 3 (https://rfc.zeromq.org/spec/37/) and 2 have the same frame heads; version 1 has others.
``zmtp_handshake`` finds out which version a peer uses.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from balancer.wire.encoding import WireError

MORE, _LONG, COMMAND = 1, 2, 4
"""Flags: another frame of the message follows, the size has 8 bytes, the frame is a command."""


class Head(NamedTuple):
    """The head of a frame, decoded. ``start`` is the position of its content."""

    flags: int
    start: int
    size_bytes: int


class Framing(NamedTuple):
    """How a ZMTP version encodes frame heads. ``write`` takes flags and size. ``read`` returns None
    if the head is incomplete and raises WireError if it is invalid."""

    write: Callable[[int, int], bytes]
    read: Callable[[bytes, int], Head | None]
    has_short_heads: bool
    """The head of a small frame has two bytes: flags and size."""
    last_heads: Sequence[bytes]
    """The heads of small frames that are the last of their message, by size."""


def _write_head(flags: int, size_bytes: int) -> bytes:
    if size_bytes < 256:
        return bytes((flags, size_bytes))
    return bytes((flags | _LONG,)) + size_bytes.to_bytes(8, "big")


def _read_head(data: bytes, at: int) -> Head | None:
    flags = data[at]
    if flags > (_LONG | COMMAND) or flags & (MORE | COMMAND) == (MORE | COMMAND):
        raise WireError(f"a frame cannot have the flags {flags}")
    start = at + (9 if flags & _LONG else 2)
    if len(data) < start:
        return None
    return Head(flags & ~_LONG, start, int.from_bytes(data[at + 1 : start], "big"))


def _write_old_head(flags: int, size_bytes: int) -> bytes:
    size_bytes += 1  # the flags are counted
    if size_bytes < 255:
        return bytes((size_bytes, flags))
    return b"\xff" + size_bytes.to_bytes(8, "big") + bytes((flags,))


def _read_old_head(data: bytes, at: int) -> Head | None:
    is_short = data[at] < 255
    start = at + (2 if is_short else 10)
    if len(data) < start:
        return None
    size_bytes = data[at] if is_short else int.from_bytes(data[at + 1 : at + 9], "big")
    if not size_bytes:
        raise WireError("a frame of size 0 has no flags")
    return Head(data[start - 1] & MORE, start, size_bytes - 1)


SMALL_BYTES = 256
_SIZES = range(SMALL_BYTES)
FRAMING = Framing(_write_head, _read_head, True, [_write_head(0, n) for n in _SIZES])
OLD_FRAMING = Framing(
    _write_old_head, _read_old_head, False, [_write_old_head(0, n) for n in _SIZES]
)


def encode_command(name: bytes, data: bytes = b"") -> bytes:
    body = bytes((len(name),)) + name + data
    return _write_head(COMMAND, len(body)) + body
