"""Find the envelope of a client's ZeroMQ message, and define the placeholders for oversized frames.

The envelope is the message's return address: the frames up to an empty frame, which lead the reply
back through any proxies. An oversized frame is read to its end and discarded, and a placeholder
takes its place. Placeholders are recognized by object identity (``is``), so a client cannot fake
one by sending the same bytes.
"""

from collections.abc import Sequence

from balancer.wire.encoding import WireError

ENVELOPE_FRAMES_MAX = 7
"""The most frames that a valid envelope has, not counting the empty frame at its end."""
ENVELOPE_FRAME_BYTES_MAX = 255
"""The largest valid frame of an envelope. These frames are routing ids, which ZeroMQ limits to 255
bytes."""
RETURNED_FRAMES_MAX = 256
"""An envelope with too many frames is invalid, but it is still kept if it has at most this many, so
that the error reply can reach its client."""


CLAIM_BYTES_MAX = 8 * 1024**3
"""If a client announces a frame larger than this, its connection is closed instead of reading the
frame to its end. This is twice the size of the largest value that msgpack can represent."""
DISCARDED = bytes(256)
"""Placeholder for a large frame inside the envelope. Envelope frames are routing ids and never
large, so the content is discarded and the message is treated as one without an envelope."""
TOO_LARGE = b"\xc1" * 256
"""The placeholder for a frame of the body (the part after the envelope) that is above the size
limit.

The decoder inserts this placeholder twice for one such frame. The message then has too many frames
to match the fast path for ordinary requests in ``decode_request``, so that fast path never has to
check for the placeholder.
"""


class FrameTooLarge(WireError):
    """A frame's announced size is above that of any valid request."""


def count_frames(sizes: Sequence[int]) -> int:
    """Return how many leading frames of a message are its return address (envelope), or 0.

    The envelope ends with an empty frame. A message may have several, because a proxy with a REQ
    socket puts an envelope of its own before that of its client. So take the last empty frame that
    has a routing id before it and a body after it.
    """
    # Normally at least one body frame must follow the empty frame. But if the message has very many
    # frames, the decoder may have dropped its body. Then the empty frame may be the last frame in
    # ``sizes``.
    body_frames = 1 if len(sizes) <= ENVELOPE_FRAMES_MAX + 3 else 0
    for at in range(len(sizes) - 1 - body_frames, 0, -1):
        if not sizes[at] and 0 < sizes[at - 1] <= ENVELOPE_FRAME_BYTES_MAX:
            return at + 1
    return sizes.index(0) + 1 if 0 in sizes else 0
