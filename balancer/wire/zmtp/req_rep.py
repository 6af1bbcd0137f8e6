"""ZeroMQ's protocol (ZMTP) between one REQ socket and one REP socket, without I/O.

Each message begins with an empty frame, and the two ends take turns
(https://rfc.zeromq.org/spec/28/). Except for a small header, we write a frame's size with 8 bytes,
which ZMTP allows for any size, so that one ``struct`` packs them all. We read both forms.

A frame begins with a *head*, which holds its flags and its size. A *header* is something else: the
frame with a request's or reply's options, which precedes the payload.
"""

from collections.abc import Sequence
from itertools import repeat
from struct import Struct
from struct import error as StructError

from balancer.wire.encoding import WireError
from balancer.wire.size_limits import BATCH_MAX
from balancer.wire.zmtp.zmtp_frames import FRAMING, LONG, MORE, SMALL_BYTES, Decoder
from balancer.wire.zmtp.zmtp_handshake import (
    GREETING_WITHOUT_PINGS,
    check_greeting,
    encode_ready,
    read_ready,
)

REQ, REP = b"REQ", b"REP"
FRAMES_MAX = BATCH_MAX + 1
"""The most frames of a message, apart from the empty one."""
JOINED_BYTES = 112 * 1024
"""A message below this size is joined into one buffer to be sent, and is read in one piece. For
such a message, copying the bytes costs less than the code that would avoid the copies."""

EMPTY_FRAME = FRAMING.write(MORE, 0)
ALONE = EMPTY_FRAME + bytes([LONG])
_BEFORE_HEADER = EMPTY_FRAME + bytes([MORE])
_WITH_HEADER = _BEFORE_HEADER + b"%c%b%b%b"
_LONG_AND_MORE = LONG | MORE
_LONG_HEAD, _ALONE = Struct(">BQ"), Struct(">3sQ")
pack_long_head, _unpack_long_head = _LONG_HEAD.pack, _LONG_HEAD.unpack_from
"""``pack_long_head(LONG, size)`` packs the head of a message's last frame."""
LONG_HEAD_BYTES = _LONG_HEAD.size
pack_one, _ONE_AT = _ALONE.pack, _ALONE.size
"""``pack_one(ALONE, size)`` begins a message with a single frame, which almost all replies are."""


def encode_opening(socket_type: bytes) -> bytes:
    """Return one end's part of the handshake: its greeting and its READY command."""
    return GREETING_WITHOUT_PINGS + encode_ready(socket_type)


def encode_parts(frames: Sequence[bytes]) -> list[bytes]:
    """Return the bytes of a message in pieces, without copying its frames."""
    # Fill the list with slice assignments, because a Python loop would be noticeably slower for a
    # message with many frames.
    parts = [EMPTY_FRAME] * (1 + 2 * len(frames))
    parts[1::2] = map(pack_long_head, repeat(_LONG_AND_MORE), map(len, frames))
    parts[2::2] = frames
    parts[-2] = pack_long_head(LONG, len(frames[-1]))
    return parts


def encode(frames: Sequence[bytes]) -> bytes:
    """Return the bytes of a message. Its frames are copied, so they should be small."""
    if len(frames) == 1:
        return pack_one(ALONE, len(frames[0])) + frames[0]
    if len(frames) == 2 and len(frames[0]) < SMALL_BYTES:
        header, body = frames
        return _WITH_HEADER % (len(header), header, pack_long_head(LONG, len(body)), body)
    return b"".join(encode_parts(frames))


def frame_of(data: bytes) -> bytes | None:
    """Return the content of the frame if ``data`` is exactly one single-frame message as ``encode``
    writes it. Otherwise return None."""
    frame = data[_ONE_AT:]
    return frame if data[:_ONE_AT] == pack_one(ALONE, len(frame)) else None


def frames_of(data: bytes) -> list[bytes] | None:
    """Return the frames if ``data`` is exactly one message as ``encode`` writes it, otherwise None.
    This fast path handles most socket reads, so that they need not go through ``Decoder``."""
    try:
        if data[:3] == _BEFORE_HEADER:  # a small header, whose size is one byte
            at = 4 + data[3]
            frames = [data[4:at]]
        elif data.startswith(EMPTY_FRAME):
            frames, at = [], len(EMPTY_FRAME)
        else:
            return None
        flags = _LONG_AND_MORE
        while flags == _LONG_AND_MORE:
            flags, size_bytes = _unpack_long_head(data, at)
            start = at + LONG_HEAD_BYTES
            at = start + size_bytes
            frames.append(data[start:at])
    except (IndexError, OverflowError, StructError):
        return None
    return frames if flags == LONG and at == len(data) and len(frames) <= FRAMES_MAX else None


class Receiver:
    """Reads what the other end sends: its handshake, and then one message at a time."""

    def __init__(self, peer_type: bytes, frame_bytes_max: int) -> None:
        self.is_ready = False
        """True once the peer's READY has arrived. No message may be sent before."""
        self.is_between_messages = False
        """True if the next bytes begin a message, so that a fast path may decode them."""
        # Let the decoder keep two frames beyond FRAMES_MAX: the empty first frame, and one extra
        # frame by which we notice that a message has too many.
        self.decoder = Decoder(FRAMING, frame_bytes_max, FRAMES_MAX + 2)
        self._peer_type = peer_type
        self._greeting = b""

    def take(self, data: bytes) -> list[bytes] | None:
        """Add received bytes. Return a message's frames once it is complete, else None. Raise
        WireError if the peer is unsuitable or the bytes are invalid; then close the connection."""
        if self.is_ready:
            self.decoder.feed(data)
        else:
            self._read_handshake(data)
        return self._take_message() if self.is_ready else None

    def _read_handshake(self, data: bytes) -> None:
        missing_bytes = len(GREETING_WITHOUT_PINGS) - len(self._greeting)
        self._greeting += data[:missing_bytes]
        check_greeting(self._greeting)
        decoder = self.decoder
        decoder.feed(data[missing_bytes:])
        if decoder.take(1) or decoder.has_begun_message:
            raise WireError("expected a READY command")
        if decoder.commands:
            socket_type, _ = read_ready(decoder.commands.pop())
            if socket_type != self._peer_type:
                raise WireError(f"its socket type is not {self._peer_type.decode()}")
            self.is_ready = True

    def _take_message(self) -> list[bytes] | None:
        decoder = self.decoder
        messages = decoder.take(FRAMES_MAX)
        if decoder.commands:
            raise WireError("it sent an unexpected ZMTP command after the handshake")
        if decoder.is_skipping or decoder.has_more:
            raise WireError("it sent an invalid or oversized message")
        self.is_between_messages = decoder.is_empty
        if not messages:
            return None
        if len(messages) > 1 or not self.is_between_messages:
            raise WireError("unexpected data after the end of a message")
        delimiter, *frames = messages[0][0]
        if delimiter or not 1 <= len(frames) <= FRAMES_MAX:
            raise WireError("its message does not have the frames that a REQ or REP socket sends")
        return frames
