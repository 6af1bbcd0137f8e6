"""Find the envelope of a client's ZeroMQ message.

The envelope is the message's return address: the frames up to an empty frame, which lead the reply
back through any proxies.
"""

from typing import Any

ENVELOPE_FRAMES_MAX = 7
"""The most frames that a valid envelope has, not counting the empty frame at its end."""
ENVELOPE_FRAME_BYTES_MAX = 255
"""The largest valid frame of an envelope. These frames are routing ids, which ZeroMQ limits to 255
bytes."""
RETURNED_FRAMES_MAX = 256
"""An envelope with too many frames is invalid, but it is still kept if it has at most this many, so
that the error reply can reach its client."""
CALL_ID_BYTES = 16
"""The size of a *call id*: the frame at the end of the envelope with which this package's clients
name a call. No other call has the same id, and the call keeps it when it is sent again."""


def call_id_in(envelope: list[bytes]) -> bytes:
    """Return the call id of a request, or no bytes if it has none."""
    return envelope[-2] if len(envelope) > 1 and len(envelope[-2]) == CALL_ID_BYTES else b""


def envelope_of(frames: list[Any]) -> list[Any]:
    """Return the frames with which the reply to this message must begin. There may be none.

    The envelope ends with an empty frame. A message may have several, because a proxy with a REQ
    socket puts an envelope of its own before that of its client. So take the last empty frame that
    has a routing id before it and a body after it.
    """
    for at in range(len(frames) - 2, 0, -1):
        if not frames[at] and 0 < len(frames[at - 1]) <= ENVELOPE_FRAME_BYTES_MAX:
            return frames[: at + 1]
    return frames[: frames.index(b"") + 1] if b"" in frames else []
