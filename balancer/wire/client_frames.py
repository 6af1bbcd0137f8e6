"""The return address (envelope) of a client's ZeroMQ message, and its oversized frames.

The envelope leads the reply back through proxies. An oversized frame is read to its end and
discarded. Its placeholder is recognized by identity (``is``), so a client cannot send one.
"""

from collections.abc import Sequence

from balancer.wire.encoding import WireError

ENVELOPE_FRAMES_MAX = 7
"""Most frames of a valid envelope, without the empty one at its end."""
ENVELOPE_FRAME_BYTES_MAX = 255
"""Longest possible routing id. An envelope contains nothing else."""
RETURNED_FRAMES_MAX = 256
"""An invalid envelope of up to this many frames is kept, so that its client gets the error."""


CLAIM_BYTES_MAX = 8 * 1024**3
"""A longer frame is not read to its end; the connection is closed. This is twice the largest value
that msgpack can represent."""
DISCARDED = bytes(256)
"""Placeholder for a large frame inside the envelope. Envelope frames are routing ids and never
large, so the content is discarded and the message is treated as one without an envelope."""
TOO_LARGE = b"\xc1" * 256
"""Placeholder for a body frame above the limit. It is inserted twice, so that the message never
looks like a usual one. Only unusual messages then have to be searched for it."""


class FrameTooLarge(WireError):
    """A frame's announced size is above that of any valid request."""


def count_frames(sizes: Sequence[int]) -> int:
    """Return how many leading frames of a message are its return address (envelope), or 0.

    A proxy with a REQ socket puts an envelope of its own before that of its client. So the last
    empty frame counts that has a routing id before it and a body behind it.
    """
    # The body behind an envelope that is too long may not have been kept.
    body_frames = 1 if len(sizes) <= ENVELOPE_FRAMES_MAX + 3 else 0
    for at in range(len(sizes) - 1 - body_frames, 0, -1):
        if not sizes[at] and 0 < sizes[at - 1] <= ENVELOPE_FRAME_BYTES_MAX:
            return at + 1
    return sizes.index(0) + 1 if 0 in sizes else 0
