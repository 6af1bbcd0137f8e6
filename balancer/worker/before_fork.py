"""Prepare a template so that its workers do not repeat, when they end, what must happen once."""

import ctypes
import gc
import sys
from contextlib import suppress
from typing import Any


def flush_buffers() -> None:
    """Write what logging handlers, files and C streams have buffered. Else each worker would."""
    for handler in _instances_of("logging", "Handler"):
        with suppress(Exception):
            handler.flush()
    # Each worker writes a gzip stream of its own, so each needs the header that is in the buffer.
    compressed = set(map(_descriptor_of, _instances_of("gzip", "GzipFile")))
    for file in _instances_of("io", "TextIOWrapper", "BufferedWriter", "BufferedRandom"):
        if _descriptor_of(file) not in {None, *compressed}:
            with suppress(Exception):
                file.flush()
    ctypes.CDLL(None).fflush(None)


def keep_temporary_files() -> None:
    """Keep the first worker that ends from deleting a temporary directory that all of them use."""
    for finalizer in _instances_of("weakref", "finalize"):
        finalizer.atexit = False


def _instances_of(module: str, *names: str) -> list[Any]:
    """Return all instances of these classes; none if their module is not imported."""
    kinds = tuple(getattr(sys.modules.get(module), name, ()) for name in names)
    # Not isinstance(), which makes lazy proxies load their objects.
    return [one for one in gc.get_objects() if issubclass(type(one), kinds)]


def _descriptor_of(file: Any) -> int | None:
    """Return the descriptor of a file, or None if it is closed or in memory."""
    with suppress(Exception):
        return int(file.fileno())
    return None
