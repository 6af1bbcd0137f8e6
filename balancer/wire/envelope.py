"""The envelope of a client's message: the frames that lead its reply back through proxies."""

from collections.abc import Sequence

ENVELOPE_FRAMES_MAX = 7
"""Most frames of a valid envelope, without the empty one at its end."""
ENVELOPE_FRAME_BYTES_MAX = 255
"""Longest possible routing id. An envelope contains nothing else."""
RETURNED_FRAMES_MAX = 256
"""An invalid envelope of up to this many frames is kept, so that its client gets the error."""


def count_frames(sizes: Sequence[int]) -> int:
    """Return how many of the frames with these sizes are the envelope, or 0 if none is empty.

    A proxy with a REQ socket puts an envelope of its own before that of its client. So the last
    empty frame counts that has a routing id before it and a body behind it.
    """
    # The body behind an envelope that is too long may not have been kept.
    body_frames = 1 if len(sizes) <= ENVELOPE_FRAMES_MAX + 3 else 0
    for at in range(len(sizes) - 1 - body_frames, 0, -1):
        if not sizes[at] and 0 < sizes[at - 1] <= ENVELOPE_FRAME_BYTES_MAX:
            return at + 1
    return sizes.index(0) + 1 if 0 in sizes else 0
