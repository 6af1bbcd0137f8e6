"""Flush a worker's files and run its finalizers when it ends, as Python does for a program.

Python leaves that work to the garbage collector. But a worker has frozen the objects that it loaded
at its start (``gc.freeze``), and the collector skips frozen objects.

A *fresh* worker, which has imported its handler itself, simply unfreezes them at its exit. A
*forked* worker got them from its template, and must not unfreeze them: the collector would copy all
of the template's memory, and finalize objects that the other workers still use. So a forked worker
finalizes only the objects that it has created itself, and flushes all files.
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
"""The base classes of files that may have a buffer. The classes that are written in C do not have
io.IOBase among their bases, so they are listed, too."""
_template_files: list[Any] = []


def remember_files() -> None:
    """Record the open files of a template before it freezes its objects. Its workers must flush
    these files at their exit, and the garbage collector does not list frozen objects."""
    _template_files.extend(_files_among(gc.get_objects()))


def end_fresh_worker() -> None:
    # A child that the handler has forked shares its parent's descriptors, so it must not flush or
    # close the parent's files.
    if not handler_forks.is_forked_child():
        gc.unfreeze()


def end_forked_worker() -> None:
    if handler_forks.is_forked_child():
        return
    own = gc.get_objects()
    for created in own:
        if isinstance(getattr(type(created), "__del__", None), FunctionType):
            # Run the object's __del__ through Python's C API, which marks the object as finalized.
            # After a direct call of __del__, Python would call it a second time when it frees the
            # object.
            ctypes.pythonapi.PyObject_CallFinalizer(ctypes.py_object(created))
    for file in sorted([*_template_files, *_files_among(own)], key=_flush_rank):
        # The file may be closed, or may be in memory and have no descriptor.
        with suppress(Exception):
            if _flush_rank(file) != 1:
                file.flush()
            elif file.writable() and file.fileno() > 2:
                # This is a wrapper such as a compressed file, which all workers may append to.
                # Close it without a flush before, so that its data and the end of its stream are
                # written together. Another worker's data could otherwise land between the two.
                file.close()


def _files_among(objects: list[Any]) -> list[Any]:
    # Compare types instead of calling isinstance(), which would make lazy proxies load their
    # objects.
    kinds = {kind for kind in set(map(type, objects)) if _FILE_CLASSES.intersection(kind.__mro__)}
    return [one for one in objects if type(one) in kinds]


def _flush_rank(file: Any) -> int:
    """Return the rank at which a file is flushed: 0 for text, 1 for any other wrapper, such as
    compression, and 2 for plain bytes. So each file is flushed before the file that it writes to.
    """
    if isinstance(file, io.TextIOBase):
        return 0
    return 2 if isinstance(file, io.BufferedWriter | io.BufferedRandom | io.RawIOBase) else 1
