"""Reduce the stacks that ``faulthandler`` has written in a worker to the frames of the user's code.

This runs in the process that supervises the worker, and not in the worker itself, because a worker
that hangs in C code cannot run Python.
"""

import os
import re
from collections import deque
from collections.abc import Sequence

_PACKAGE_DIRECTORY = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))
_HEADING_END = " (most recent call first):"
_THREAD = re.compile(r"(Current thread|Thread) 0x|Stack \(")
_CRASHED_THREAD = re.compile(r"Current thread 0x|Stack \(")
_FRAME = "  File "
_OMITTED_FRAMES = "  ..."
"""The line that faulthandler writes in place of the frames after the first 100."""
_C_FRAME = "  Binary file "
"""The start of a frame of the C stack, which faulthandler writes for a crash."""
_C_FUNCTION_THAT_RUNS_PYTHON = "_PyEval_EvalFrameDefault"
_OF_INTERPRETER = re.compile(r'  Binary file ".*/(lib)?[Pp]ython[^/]*"')
_OF_C_LIBRARY = re.compile(r'  Binary file ".*/(?!(lib)?[Pp]ython|libc\.|libsystem)[^/]*"')
_WORKER_MAIN = '/balancer/worker/__main__.py"'
_FILE_IN_PACKAGE = re.compile(r'  File ".*/balancer/([\w/]+\.py)"')
_LIBRARY_FRAME = re.compile(
    r'  File "(<frozen |.*/lib(64)?/python3\.\d+t?/(?!\w+-packages/)|.*-packages/(zmq|msgpack)/)'
)
"""A frame of the standard library, or of a library that every worker uses."""


class CrashStack:
    """Reduces the stacks of a crash to the frame that has crashed and the user's frames.

    It filters the lines as they arrive, instead of waiting for the worker to exit. The process that
    has crashed may be a child that the handler has forked, and the worker then keeps running.
    """

    def __init__(self, shown_c_stacks: deque[list[str]]) -> None:
        """``shown_c_stacks`` has the latest C stacks that the log has got, also from other workers.
        A request that crashes several workers would otherwise repeat one for each attempt."""
        self._shown_c_stacks = shown_c_stacks
        self._c_frames: list[str] = []
        """The frames of the C stack that is being read, without their addresses in memory."""
        self._held_c_frames: list[str] = []
        self._heading: list[str] = []
        """The heading line of the stack that is being read. It is held back until the first frame
        of that stack is logged, so that a stack without such frames leaves no heading in the log.
        """
        self._frames = _OwnFrames()
        self.crashed_thread: list[str] = []
        """The frames that were shown of the latest thread that has crashed."""
        self._is_crashed_thread = False
        self._awaits_crashed_frame = False
        self._has_reached_python = False

    def add(self, line: str) -> list[str]:
        """Take the next line that the worker has written, and return the lines to log now."""
        if not line.startswith("  "):
            return self._end_c_stack() + self._begin(line)
        shown = self._shown_of_stack(line)
        if self._is_crashed_thread:
            self.crashed_thread += shown
        if shown:
            shown, self._heading = [*self._heading, *shown], []
        return shown

    def _begin(self, line: str) -> list[str]:
        """Take a line that ends the previous stack, such as a heading or the name of the signal."""
        self._heading = [line] if line.endswith(_HEADING_END) else []
        self._frames = _OwnFrames()
        self._awaits_crashed_frame = self._is_crashed_thread = bool(_CRASHED_THREAD.match(line))
        if self._is_crashed_thread:
            self.crashed_thread = []
        self._has_reached_python = False
        return [line] if line and not self._heading else []

    def _add_c_frame(self, line: str) -> list[str]:
        """Hold a frame back while the stack begins like one that was shown."""
        frames, held = self._c_frames, self._held_c_frames
        # How the interpreter has called a library differs between a new worker and a warm one.
        if not (_OF_INTERPRETER.match(line) and any(map(_OF_C_LIBRARY.match, frames))):
            frames.append(line.partition(" [0x")[0])
        held.append(line)
        if any(one[: len(frames)] == frames for one in self._shown_c_stacks):
            return []
        self._held_c_frames = []
        return held

    def _end_c_stack(self) -> list[str]:
        frames, is_repeated = self._c_frames, bool(self._held_c_frames)
        self._c_frames, self._held_c_frames = [], []
        if frames and not is_repeated:
            self._shown_c_stacks.append(frames)
        return ["The C stack is the same as in an earlier crash."] if is_repeated else []

    def _shown_of_stack(self, line: str) -> list[str]:
        if line.startswith(_C_FRAME):
            # Show the C frames only up to the first one that runs Python code. The frames further
            # out mostly belong to the interpreter, and say less than the Python stack does.
            shown = [] if self._has_reached_python else self._add_c_frame(line)
            self._has_reached_python |= _C_FUNCTION_THAT_RUNS_PYTHON in line
            return shown
        if self._awaits_crashed_frame:
            # A remark, such as "Garbage-collecting", may come before the first frame.
            self._awaits_crashed_frame = not line.startswith(_FRAME)
            return [line]
        if line.startswith((_FRAME, _OMITTED_FRAMES)):
            return self._frames.add(line)
        return [] if self._heading else [line]


class _OwnFrames:
    """Selects the frames of one stack that are the user's code, or libraries that it has called."""

    def __init__(self) -> None:
        self._of_libraries: list[str] = []
        self._is_outside_worker = False
        """True once the frame of the worker's ``__main__.py`` has been seen. That frame and those
        further out, such as the frame of the script ``failover-cluster``, have only started the
        worker, and are left out."""

    def add(self, frame: str) -> list[str]:
        """Take the next frame, from the innermost outwards. Return the frames to show now. Library
        frames are held back until a frame of the user's code follows, which proves that the user's
        code has called them."""
        self._is_outside_worker |= _WORKER_MAIN in frame
        if self._is_outside_worker or _is_of_this_package(frame):
            return []
        if _LIBRARY_FRAME.match(frame):
            self._of_libraries.append(frame)
            return []
        selected, self._of_libraries = [*self._of_libraries, frame], []
        return selected


def _is_of_this_package(frame: str) -> bool:
    """Return True for a frame of this package, in whichever directory the worker has found it. A
    user's project may have a directory named "balancer", too, so the file must be one of ours."""
    found = _FILE_IN_PACKAGE.match(frame)
    return found is not None and os.path.isfile(os.path.join(_PACKAGE_DIRECTORY, found[1]))


def place_in(stack: Sequence[str]) -> str:
    """Return the first named function of the user's code, as "in f (jobs.py:5)". If that is
    installed, too, return the first outside the standard library."""
    for frame in sorted(stack, key=lambda one: "-packages/" in one):
        found = re.match(r'  File "(.*)", line (\d+),? in (\w.*)', frame)
        if found and not _LIBRARY_FRAME.match(frame):
            return f"in {found[3]} ({os.path.basename(found[1])}:{found[2]})"
    return ""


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
        if line.startswith(_FRAME):
            frames.append(line)
        elif line.endswith(_HEADING_END):
            frames = []
            if _THREAD.match(line):
                threads.setdefault(line.partition("0x")[2], frames)
            else:
                tasks.append((line.removesuffix(_HEADING_END), frames))
    return [*threads.values()], tasks


def _own_frames(frames: list[str]) -> list[str]:
    """Return the frames of the user's code, and those of the libraries that it has called."""
    own = _OwnFrames()
    return [selected for frame in frames for selected in own.add(frame)]
