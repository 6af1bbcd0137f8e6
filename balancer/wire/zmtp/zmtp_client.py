"""The client's side of ZeroMQ's wire protocol (ZMTP), for talking to a balancer of the same release
as this code.

Our own clients use it in place of libzmq where they can. That is faster, because libzmq wakes
threads of its own for each message.
"""

from collections.abc import Sequence

from balancer.wire.zmtp.zmtp_frames import FRAMING, MORE, SMALL_BYTES, Decoder
from balancer.wire.zmtp.zmtp_handshake import GREETING, encode_ready

_REPLY_BYTES_MAX = 1024 * 1024 * 1024
_REPLY_FRAMES = 3
_MESSAGES_MAX = 1 << 30
_CALL = b"\x01%c%b\x01\x00\x01%c%b%b%b"
_HEADS = [FRAMING.write(MORE, size_bytes) for size_bytes in range(SMALL_BYTES)]


def encode_opening(identity: bytes, socket_type: bytes = b"DEALER") -> bytes:
    """Return the ZeroMQ handshake that a client sends first. Requests may follow at once."""
    return GREETING + encode_ready(socket_type, identity)


OPENING = encode_opening(b"")


def encode_message(frames: Sequence[bytes]) -> bytes:
    # A fast path for the usual request, whose frames are an id, an empty frame, a header and a
    # payload. It takes a third of the time of ``encode_start``.
    if len(frames) == 4 and not frames[1]:
        id, _, header, payload = frames
        if len(id) | len(header) < SMALL_BYTES:
            last = FRAMING.write(0, len(payload))
            return _CALL % (len(id), id, len(header), header, last, payload)
    return encode_start(frames) + frames[-1]


def encode_start(frames: Sequence[bytes]) -> bytes:
    """Encode a message up to the content of its last frame."""
    parts: list[bytes] = []
    for frame in frames:
        size_bytes = len(frame)
        is_small = size_bytes < SMALL_BYTES
        parts += (_HEADS[size_bytes] if is_small else FRAMING.write(MORE, size_bytes), frame)
    parts[-2:] = [FRAMING.write(0, len(frames[-1]))]
    return b"".join(parts)


class ReplyDecoder:
    """Splits the bytes that a client receives from the balancer into ZeroMQ messages."""

    def __init__(self, frames_max: int = _REPLY_FRAMES) -> None:
        self.is_ready = False
        """True once the balancer has completed the handshake, which shows that it has read ours."""
        self._greeting_bytes = len(GREETING)
        """How many bytes of the balancer's greeting are still to come."""
        self._decoder = Decoder(FRAMING, _REPLY_BYTES_MAX, frames_max)

    def feed(self, data: bytes) -> None:
        """Add bytes from the balancer. Call ``take`` for the messages before feeding more."""
        if self._greeting_bytes:
            greeting_bytes = min(self._greeting_bytes, len(data))
            self._greeting_bytes -= greeting_bytes
            data = data[greeting_bytes:]
        self._decoder.feed(data)

    def take(self) -> list[Sequence[bytes]]:
        """Return the frames of each complete message. Raise WireError for invalid data."""
        messages = self._decoder.take(_MESSAGES_MAX)
        self.is_ready |= bool(self._decoder.commands)  # the first command is READY
        return [frames for frames, _ in messages]
