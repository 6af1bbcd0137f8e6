"""Hypothesis strategies for frames and streams of bytes."""

from itertools import pairwise

from hypothesis import strategies as st


def chunks(data):
    """The data in chunks that are not empty, as a socket might give it."""
    ends = st.sets(st.integers(0, len(data)), max_size=40)
    return ends.map(lambda ends: [data[a:b] for a, b in pairwise(sorted({0, len(data), *ends}))])


@st.composite
def damaged(draw, frame):
    """The frame with up to three places in which bytes are changed, missing or added."""
    frame = bytearray(frame)
    for _ in range(draw(st.integers(0, 3))):
        at, lost = draw(st.integers(0, len(frame))), draw(st.sampled_from((1, 0, len(frame))))
        frame[at : at + lost] = draw(st.binary(max_size=2))
    return bytes(frame)
