"""Read the stacks of other threads, all at the same instant."""

import sys
from _thread import get_ident
from collections import deque
from collections.abc import Iterator, Mapping
from itertools import chain, starmap
from operator import attrgetter
from types import FrameType

Stack = list[FrameType]
"""The frames of a thread, the innermost first. A frame keeps its variables alive, so do not store
it."""

_caller_of = attrgetter("f_back")


def stacks_of_other_threads(greenlets: Mapping[int, FrameType] = {}) -> dict[int, Stack]:
    """Return the stack of each other thread by its ``ident``, all taken at the same instant.
    ``greenlets`` has the innermost frames of further stacks to return.

    The caller's own stack is left out. Its frames would refer to the result, and that cycle would
    keep the variables of all threads alive until the next garbage collection.
    """
    innermost = dict(greenlets)
    frames: list[FrameType] = []
    callers: list[FrameType | None] = []
    # The steps are lazy iterators over C functions, and a single call consumes them all. No
    # bytecode runs in between, so no other thread can run and change its stack.
    steps = chain(
        map(innermost.update, starmap(sys._current_frames, [()])),
        map(innermost.pop, [get_ident()], [None], strict=True),
        map(frames.extend, [innermost.values()]),
        # The list grows while it is read, until it has the outermost frame of each stack.
        map(frames.append, filter(None, map(_caller_of, frames))),
        map(callers.append, map(_caller_of, frames)),
    )
    deque(steps, maxlen=0)
    caller_by_frame = dict(zip(frames, callers, strict=True))
    return {thread: list(_walk(frame, caller_by_frame)) for thread, frame in innermost.items()}


def _walk(
    frame: FrameType | None, caller_by_frame: Mapping[FrameType, FrameType | None]
) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = caller_by_frame[frame]
