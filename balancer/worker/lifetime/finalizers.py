"""Flush a worker's files and run its finalizers when it ends, as Python does for a program.

Python leaves that to the garbage collector, which skips frozen objects. A fresh worker unfreezes
them. A forked worker must not: it would copy all of its template's memory, and finalize objects
that the other workers still use. It finalizes what it has created itself, and flushes all files.
"""

import ctypes
import gc
import io
from contextlib import suppress
from types import FunctionType
from typing import Any

from balancer.worker.lifetime import handler_forks

_FILE_CLASSES = {
    io.IOBase,
    io.TextIOWrapper,
    io.BufferedWriter,
    io.BufferedRandom,
    io.BufferedRWPair,
}
"""The base classes of files that may have a buffer. Those in C do not inherit from IOBase."""
_template_files: list[Any] = []


def remember_files() -> None:
    """Note a template's files. Its workers cannot find them after they are frozen."""
    _template_files.extend(_files_among(gc.get_objects()))


def end_fresh_worker() -> None:
    if handler_forks.is_original[0]:  # a handler's child shares the descriptors of its parent
        gc.unfreeze()


def end_forked_worker() -> None:
    if not handler_forks.is_original[0]:
        return
    own = gc.get_objects()
    for one in own:
        if isinstance(getattr(type(one), "__del__", None), FunctionType):
            # Unlike a call of __del__, this keeps Python from calling it again.
            ctypes.pythonapi.PyObject_CallFinalizer(ctypes.py_object(one))
    for file in sorted([*_template_files, *_files_among(own)], key=_layer):
        with suppress(Exception):  # closed, or in memory
            if _layer(file) != 1:
                file.flush()
            elif file.writable() and file.fileno() > 2:
                file.close()  # its end goes out with its data, so other workers do not come between


def _files_among(objects: list[Any]) -> list[Any]:
    # Not isinstance(), which makes lazy proxies load their objects.
    kinds = {kind for kind in set(map(type, objects)) if _FILE_CLASSES.intersection(kind.__mro__)}
    return [one for one in objects if type(one) in kinds]


def _layer(file: Any) -> int:
    """Rank a file before those that it may write to: text, compression, then buffered bytes."""
    if isinstance(file, io.TextIOBase):
        return 0
    return 2 if isinstance(file, io.BufferedWriter | io.BufferedRandom | io.RawIOBase) else 1
