"""Frame messages on a byte stream: the number of frames, the length of each, then the frames.

Both ends are on one machine and take turns: after a complete message, nothing may follow until it
is answered. All numbers have 8 bytes and are little-endian.
"""

from collections.abc import Sequence
from functools import cache
from struct import Struct

from balancer.wire.encoding import WireError
from balancer.wire.size_limits import BATCH_MAX

FRAMES_MAX = BATCH_MAX + 1
_NUMBER = Struct("<Q")


@cache
def _head(count: int) -> Struct:
    """Return the ``struct`` format of a message's prefix: its frame count and frame lengths."""
    return Struct(f"<{1 + count}Q")


_OF_ONE, _OF_TWO = _head(1), _head(2)
_ONE_AT, _TWO_AT = _OF_ONE.size, _OF_TWO.size
pack_one = _OF_ONE.pack
"""``pack_one(1, length)`` packs the head of a message with a single frame, which almost all replies
are."""


def encode_head(frames: Sequence[bytes]) -> bytes:
    """Encode the prefix of a message on a Unix socket: its frame count and frame lengths."""
    count = len(frames)
    return _head(count).pack(count, *map(len, frames))


def encode(frames: Sequence[bytes]) -> bytes:
    """Encode frames as one message for a Unix socket. They are copied, so they must be small."""
    # A fast path for a header and a payload, as almost all requests have. It takes half the time.
    if len(frames) == 2:
        first, second = frames
        return b"".join((_OF_TWO.pack(2, len(first), len(second)), first, second))
    return b"".join((encode_head(frames), *frames))


def frame_of(message: bytes) -> bytes | None:
    """Return the content of a complete message that has exactly one frame, otherwise None."""
    if len(message) < _ONE_AT:
        return None
    count, frame_bytes = _OF_ONE.unpack_from(message)
    return message[_ONE_AT:] if count == 1 and _ONE_AT + frame_bytes == len(message) else None


class Assembler:
    """Assembles the messages of a byte stream from partial reads."""

    __slots__ = ("_chunks", "_frame_bytes_max", "_lengths", "_missing_bytes")

    def __init__(self, frame_bytes_max: int) -> None:
        self._frame_bytes_max = frame_bytes_max
        self._lengths: Sequence[int] = ()
        """The lengths of the frames of the message that is being received. Empty until its head is
        complete."""
        self._chunks: list[bytes] = []
        """The pieces received so far: of the message's head until that is complete, then of its
        frames."""
        self._missing_bytes = 0

    def take(self, chunk: bytes) -> list[bytes] | None:
        """Add bytes read from the socket. Return a message's frames once it is complete, else None.
        Raise WireError for an invalid or oversized message; the connection is then unusable."""
        if not self._chunks:
            size_bytes = len(chunk)
            if size_bytes >= _TWO_AT:
                # A fast path: most reads return exactly one whole message of one or two frames.
                # Decoding that here takes a third of the time.
                count, first_bytes, second_bytes = _OF_TWO.unpack_from(chunk)
                end = _TWO_AT + first_bytes
                if count == 2 and end + second_bytes == size_bytes:
                    return [chunk[_TWO_AT:end], chunk[end:]]
                if count == 1 and _ONE_AT + first_bytes == size_bytes:
                    return [chunk[_ONE_AT:]]
            frames = _read_whole(chunk)
            if frames is not None:
                return frames
        self._chunks.append(chunk)
        if self._lengths:
            self._missing_bytes -= len(chunk)
        elif not self._begin():
            return None
        if self._missing_bytes > 0:
            return None
        if self._missing_bytes < 0:
            raise WireError("unexpected data after the end of a message")
        lengths, self._lengths = self._lengths, ()
        data = self._take_all()
        return [data] if len(lengths) == 1 else _split(data, 0, lengths)

    def _begin(self) -> bool:
        """Consume the next message's frame count and lengths. Return False if bytes are missing."""
        data = self._take_all()
        self._lengths = lengths = _read_head(data)
        start = _head(len(lengths)).size if lengths else 0
        self._chunks.append(data[start:])
        if lengths and max(lengths) > self._frame_bytes_max:
            raise WireError(f"a frame of {max(lengths)} bytes")
        self._missing_bytes = start + sum(lengths) - len(data)
        return bool(lengths)

    def _take_all(self) -> bytes:
        # Join the chunks only once, because copying a large reply is expensive.
        data = self._chunks[0] if len(self._chunks) == 1 else b"".join(self._chunks)
        self._chunks.clear()
        return data


def _read_whole(data: bytes) -> list[bytes] | None:
    """Return the frames if the received bytes are exactly one complete message."""
    lengths = _read_head(data)
    start = _head(len(lengths)).size
    return _split(data, start, lengths) if lengths and start + sum(lengths) == len(data) else None


def _read_head(data: bytes) -> Sequence[int]:
    """Return the frame lengths that begin a message, or nothing if bytes are missing."""
    if len(data) < _NUMBER.size:
        return ()
    (count,) = _NUMBER.unpack_from(data)
    if not 1 <= count <= FRAMES_MAX:
        raise WireError(f"a message of {count} frames")
    head = _head(count)
    return head.unpack_from(data)[1:] if len(data) >= head.size else ()


def _split(data: bytes, start: int, lengths: Sequence[int]) -> list[bytes]:
    frames = []
    for length in lengths:
        frames.append(data[start : start + length])
        start += length
    return frames
