"""Reduce the stacks that ``faulthandler`` has written in a worker to the frames of the user's code.

This runs in the worker's supervisor, because a worker that hangs in C code cannot run Python.
"""

import re
from collections.abc import Sequence

_HEADING_END = " (most recent call first):"
_THREAD = re.compile(r"(Current thread|Thread) 0x|Stack \(")
_WORKER_FRAME = re.compile(r'  File ".*/balancer/(worker|process|tracing)/[\w/]+\.py"')
_STANDARD_FRAME = re.compile(r'  File "(<frozen |.*/lib(64)?/python3\.\d+t?/(?!\w+-packages/))')


def own_stack(lines: Sequence[str]) -> list[str]:
    """Return the stacks of the threads and asyncio tasks that run user code, the main thread first,
    without the worker's own frames and the outer ones that only lead to the user's code. If none
    runs user code, return all stacks in full."""
    threads, tasks = _parse(lines)
    names = ["The main thread", *["Another thread"] * len(threads)]
    # faulthandler writes the newest thread first, so the main thread is the last one.
    stacks = [(f"{name} is here", one) for name, one in zip(names, threads[::-1], strict=False)]
    stacks += tasks
    own = [(heading, _own_frames(frames)) for heading, frames in stacks]
    shown = own if any(frames for _, frames in own) else stacks
    return [line for name, frames in shown if frames for line in (name + _HEADING_END, *frames)]


def _parse(lines: Sequence[str]) -> tuple[list[list[str]], list[tuple[str, list[str]]]]:
    """Return the frames of each thread, and the heading and the frames of each asyncio task. If the
    worker has written the stack of a thread twice, keep the first version."""
    threads: dict[str, list[str]] = {}
    tasks: list[tuple[str, list[str]]] = []
    frames: list[str] = []
    for line in lines:
        if line.startswith("  File "):
            frames.append(line)
        elif line.endswith(_HEADING_END):
            frames = []
            if _THREAD.match(line):
                threads.setdefault(line.partition("0x")[2], frames)
            else:
                tasks.append((line.removesuffix(_HEADING_END), frames))
    return [*threads.values()], tasks


def _own_frames(frames: list[str]) -> list[str]:
    """Return a stack without the frames of this package's worker, and without the outer frames,
    such as those of the standard library, that only lead to the user's code."""
    of_worker = [number for number, frame in enumerate(frames) if _WORKER_FRAME.match(frame)]
    inner = frames[: of_worker[-1]] if of_worker else frames
    own = [frame for frame in inner if not _WORKER_FRAME.match(frame)]
    while own and _STANDARD_FRAME.match(own[-1]):
        own.pop()
    return own
