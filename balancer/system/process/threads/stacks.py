"""Read the stacks of other threads. No other module may do that, because it can crash Python.

Python 3.11 may start the garbage collector in the middle of ``sys._current_frames``, ``f_back`` or
``f_locals``. The first then deadlocks if the garbage has a ``threading.local`` (CPython's issue
106883, fixed in 3.11.12). The others crash if a finalizer lets the frame's thread run on.

So the collector is paused for these calls. The pause, the calls and the end of the pause are lazy
iterators over C functions, and a single call consumes them all. No bytecode runs in between, so no
other thread can run and see the pause.

``balancer/python-internals.md`` lists the other faults of CPython that this module avoids.
"""

import gc
import os
import sys
from _thread import get_ident
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from itertools import chain, starmap
from operator import attrgetter, getitem, itemgetter
from types import FrameType
from typing import Any

Stack = list[FrameType]
"""The frames of a thread, the innermost first. Their ``f_code``, ``f_globals`` and ``f_lineno`` are
safe to read. A frame keeps its variables alive, so do not store it."""

_NEEDS_PAUSE = sys.version_info < (3, 12)
_HAS_RETURNED_FRAMES = sys.version_info < (3, 11, 1)
"""True if a stack includes a frame that has returned, while its variables are being freed."""
_RETURN_VALUE = 83  # the opcode in Python 3.11
_caller_of = attrgetter("f_back")
_ends_of_pauses: set[Iterator[None]] = set()
"""For each pause that is under way, the iterator that ends it."""


def can_read_stacks() -> bool:
    """Return False while a subinterpreter exists, if this Python would then crash in the read."""
    is_fixed = (3, 13, 16) <= sys.version_info < (3, 14) or sys.version_info >= (3, 14, 8)
    interpreters = sys.modules.get("_interpreters")
    return is_fixed or interpreters is None or len(interpreters.list_all()) == 1


def stacks_of_other_threads(greenlets: Mapping[int, FrameType] = {}) -> dict[int, Stack]:
    """Return the stack of each other thread by its ``ident``, all taken at the same instant.
    ``greenlets`` has the innermost frames of further stacks to return. The result is empty unless
    ``can_read_stacks``.

    The caller's own stack is left out. Its frames would refer to the result, and that cycle would
    keep the variables of all threads alive until the next garbage collection.
    """
    if not can_read_stacks():
        return {}
    innermost = dict(greenlets)
    frames: list[FrameType] = []
    callers: list[FrameType | None] = []
    opcodes: list[Any] = []
    bytecodes, places = (map(attrgetter(name), frames) for name in ("f_code.co_code", "f_lasti"))
    _run_without_collector(
        map(innermost.update, _later(sys._current_frames)),
        map(innermost.pop, [get_ident()], [None]),
        map(frames.extend, [innermost.values()]),
        # The list grows while it is read, until it has the outermost frame of each stack.
        map(frames.append, filter(None, map(_caller_of, frames))),
        map(callers.append, map(_caller_of, frames)),
        map(opcodes.append, map(getitem, bytecodes, places) if _HAS_RETURNED_FRAMES else ()),
    )
    caller_by_frame = dict(zip(frames, callers, strict=True))
    returned = {
        one for one, opcode in zip(frames, opcodes, strict=False) if opcode == _RETURN_VALUE
    }
    return {
        thread: [one for one in _walk(frame, caller_by_frame) if one not in returned]
        for thread, frame in innermost.items()
    }


def _walk(
    frame: FrameType | None, caller_by_frame: Mapping[FrameType, FrameType | None]
) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = caller_by_frame[frame]


def variables_of(frame: FrameType) -> dict[str, Any]:
    """Return the local variables of another thread's frame.

    Read as few frames as possible. Before Python 3.13, a read stores the values in the frame's
    ``locals()``, which keeps them alive until the next read or the end of the frame.
    """
    code = frame.f_code
    has_reused_name = not {*code.co_varnames}.isdisjoint(code.co_cellvars + code.co_freevars)
    if has_reused_name and (3, 13) <= sys.version_info < (3, 13, 3):
        return {}  # the read may crash
    variables: dict[str, Any] = {}
    _run_without_collector(map(variables.update, map(attrgetter("f_locals"), [frame])))
    if sys.version_info < (3, 13) and isinstance(frame.f_trace, _StoredValues | None):
        frame.f_trace = _StoredValues(variables)
    return variables


class _StoredValues(dict[str, Any]):
    """A second reference to the values that a read has stored in a frame.

    Without it, the next read would run the finalizers of old values in the middle of ``f_locals``.
    It must end with the frame, and the only attribute of a frame that can hold it is ``f_trace``.
    So it is also a trace function that does nothing.
    """

    def __call__(self, *_: object) -> None:
        return None


def _run_without_collector(*steps: Iterator[object]) -> None:
    """Consume the iterators in turn. On Python 3.11, the collector cannot start meanwhile.

    The application's code can still run during the pause, because ``sys._current_frames`` calls
    its audit hooks. So the pause is a threshold of 0, which leaves ``gc.disable`` and ``gc.enable``
    to the application. A threshold that is set meanwhile stays, and a fork ends the child's pause.
    But ``gc.get_threshold`` returns the 0 while such a hook runs.
    """
    if not _NEEDS_PAUSE:
        deque(chain(*steps), maxlen=0)
        return
    thresholds: list[int] = []
    before, after = (
        map(thresholds.append, map(itemgetter(0), _later(gc.get_threshold))) for _ in range(2)
    )
    end = map(gc.set_threshold, filter(None, thresholds))
    pause = chain(map(_ends_of_pauses.add, [end]), starmap(gc.set_threshold, [(0,)]))
    try:
        deque(chain(before, pause, *steps, after, end), maxlen=0)
    finally:
        deque(end, maxlen=0)  # it is used up already, unless a step has raised
        _ends_of_pauses.discard(end)


def _later(function: Callable[[], Any]) -> Iterator[Any]:
    """Return an iterator that calls the function once, when it is consumed."""
    return starmap(function, [()])


if _NEEDS_PAUSE:
    os.register_at_fork(after_in_child=lambda: deque(chain(*_ends_of_pauses), maxlen=0))
